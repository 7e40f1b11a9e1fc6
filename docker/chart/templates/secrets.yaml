{{- include "simple-kv.completeValues" . }}
{{- $name := include "simple-kv.name" . }}
{{- with .Values.password }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "simple-kv.labels" (list $) | nindent 4 }}
  {{- include "simple-kv.annotations" (list $) }}
data:
  password: {{ b64enc . | quote }}
{{- end }}
{{- with include "simple-kv.users" . }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-users
  labels: {{- include "simple-kv.labels" (list $) | nindent 4 }}
  {{- include "simple-kv.annotations" (list $) }}
data:
  users: {{ b64enc . | quote }}
{{- end }}
{{- if and .Values.serviceMonitor.enabled .Values.serviceMonitor.password }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-metrics
  labels: {{- include "simple-kv.labels" (list $) | nindent 4 }}
  {{- include "simple-kv.annotations" (list $) }}
data:
  username: {{ b64enc "metrics" | quote }}
  password: {{ trim .Values.serviceMonitor.password | b64enc | quote }}
{{- end }}
{{- with include "simple-kv.gatewayPassword" . }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-gateway
  labels: {{- include "simple-kv.labels" (list $) | nindent 4 }}
  {{- include "simple-kv.annotations" (list $) }}
data:
  password: {{ b64enc . | quote }}
  users.acl: {{ include "simple-kv.gatewayLogin" $ | println | b64enc | quote }}
{{- end }}
