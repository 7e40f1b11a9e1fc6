{{- include "simple-kv.completeValues" . }}
{{- /* Refuses values that do not fit together. values.schema.json checks each value alone. */ -}}
{{- $name := include "simple-kv.name" . }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,45}[a-z0-9])?$" $name) }}
{{- fail (printf "the name %s must begin with a letter, and have at most 47 letters, digits and hyphens; set fullnameOverride" $name) }}
{{- end }}
{{- with .Values }}
{{- if and .password .existingSecret }}
{{- fail "set either password or existingSecret, not both" }}
{{- end }}
{{- if and .tls.clientCertificates (not .tls.existingSecret) }}
{{- fail "tls.clientCertificates needs tls.existingSecret" }}
{{- end }}
{{- range $key := list "podLabels" "commonLabels" }}
{{- if hasKey (get $.Values $key | default dict) "app" }}
{{- fail (print $key " cannot change the label app, because the services select the nodes by it") }}
{{- end }}
{{- end }}
{{- if and .password (ne (include "simple-kv.passwordKey" $) "password") }}
{{- fail "existingSecretPasswordKey names a key of your own secret: set existingSecret instead of password" }}
{{- end }}
{{- if eq (pick (include "simple-kv.withoutNulls" .podDisruptionBudget | fromYaml) "minAvailable" "maxUnavailable" | len) 2 }}
{{- fail "set either podDisruptionBudget.minAvailable or podDisruptionBudget.maxUnavailable, not both" }}
{{- end }}
{{- if and (get (.prometheusRule | default dict) "enabled") (not .serviceMonitor.enabled) }}
{{- fail "prometheusRule needs serviceMonitor.enabled: true, because its alerts select the jobs of that monitor" }}
{{- end }}
{{- if ge (int (get (.options | default dict) "min-acks")) (int .nodes) }}
{{- fail "options.min-acks counts the other nodes, so it must be less than nodes" }}
{{- end }}
{{- if .serviceMonitor.enabled }}
{{- if eq (empty .serviceMonitor.password) (empty .serviceMonitor.existingSecret) }}
{{- fail "Prometheus must log in: set either serviceMonitor.password or serviceMonitor.existingSecret" }}
{{- end }}
{{- if and .serviceMonitor.existingSecret (not .users) (not (include "simple-kv.existingAclSecret" $)) }}
{{- fail "add the user of serviceMonitor.existingSecret to users, with the class monitor, or to the ACL file, with +info" }}
{{- end }}
{{- if and .networkPolicy.enabled (not .networkPolicy.monitoring) }}
{{- fail "the network policy would keep Prometheus out: add its pods to networkPolicy.monitoring" }}
{{- end }}
{{- end }}
{{- end }}
{{- with print (include "simple-kv.checkNumbers" .) (include "simple-kv.checkCacheKeys" .Values) (include "simple-kv.checkLogins" .) (include "simple-kv.checkPaths" .Values) (include "simple-kv.checkContainer" .Values) (include "simple-kv.checkExposure" .) (include "simple-kv.checkVariables" .) (include "simple-kv.checkBackup" .) (include "simple-kv.checkRewind" .) }}
{{- fail . }}
{{- end }}
