{{- include "simple-kv.completeValues" . }}
{{- /* The job runs unless Helm can see that no StatefulSet shrinks. A rollback runs the job of the older revision. */}}
{{- $name := include "simple-kv.name" . }}
{{- $clusters := include "simple-kv.clusters" . | fromJson | keys | sortAlpha }}
{{- $mayShrink := false }}
{{- range $clusters }}
{{- $running := lookup "apps/v1" "StatefulSet" $.Release.Namespace . }}
{{- if or (and (not $running) (eq . $name)) (gt (dig "spec" "replicas" 0 $running | int) (int $.Values.nodes)) }}
{{- $mayShrink = true }}
{{- end }}
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-shrink
  annotations:
    helm.sh/hook: pre-rollback{{ if $mayShrink }},pre-upgrade{{ end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  activeDeadlineSeconds: 280   # within Helm's timeout, so that the job cannot run after a failed upgrade
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels: {{- include "simple-kv.jobLabels" . | nindent 8 }}
    spec:
      {{- include "simple-kv.jobPod" . | nindent 6 }}
      {{- with get (.Values.affinity | default dict) "nodeAffinity" }}
      affinity: {{- dict "nodeAffinity" . | toYaml | nindent 8 }}
      {{- end }}
      containers:
        - name: shrink
          image: {{ include "simple-kv.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: {{- concat (list "sh" "-c" (.Files.Get "files/shrink.sh") "shrink") $clusters | toYaml | nindent 12 }}
          env:
            - name: NODES
              value: {{ quote .Values.nodes }}
            - name: REALM
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: PASSWORD_FILE
              value: /run/secrets/simple-kv/password
            {{- if .Values.tls.existingSecret }}
            - name: TLS_DIR
              value: /run/secrets/simple-kv-tls
            {{- end }}
          resources:
            limits: {cpu: 100m, memory: 64Mi}
          securityContext: {{- include "simple-kv.withoutNulls" .Values.securityContext | nindent 12 }}
          volumeMounts:
            - name: password
              mountPath: /run/secrets/simple-kv
            {{- if .Values.tls.existingSecret }}
            - name: tls
              mountPath: /run/secrets/simple-kv-tls
            {{- end }}
      volumes:   # optional, because Argo CD also runs the job before the installation
        - name: password
          secret: {secretName: {{ .Values.existingSecret | default $name | quote }}, defaultMode: 0440, optional: true}
        {{- with .Values.tls.existingSecret }}
        - name: tls
          secret: {secretName: {{ quote . }}, defaultMode: 0440, optional: true}
        {{- end }}
