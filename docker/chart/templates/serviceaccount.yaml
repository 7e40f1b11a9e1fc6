{{- include "simple-kv.completeValues" . }}
{{- with get (.Values.serviceAccount | default dict) "annotations" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "simple-kv.account" $ | quote }}
  annotations: {{- toYaml . | nindent 4 }}
{{- end }}
