{{- include "simple-kv.completeValues" . }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "simple-kv.name" . }}-test
  labels: {{- include "simple-kv.labels" (list . (include "simple-kv.jobLabels" . | fromYaml)) | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation   # the pod stays, because `helm test --logs` reads it afterwards
spec: {{- include "simple-kv.hookPod" (list . "test") | nindent 2 }}
