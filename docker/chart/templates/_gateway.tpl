{{/* The gateway runs in the pods of applications. The chart only creates its login, and prints its container. */}}

{{/* The gateway's password file, or nothing. */}}
{{- define "simple-kv.gatewayPassword" -}}
{{- get (.Values.gateway | default dict) "password" | default "" -}}
{{- end -}}

{{/* The login, as a line of an ACL file. In the users file, only an admin may be a gateway. */}}
{{- define "simple-kv.gatewayLogin" -}}
user gateway-sidecar on {{ range regexSplit "\r?\n" (include "simple-kv.gatewayPassword" .) -1 | compact }}#{{ sha256sum . }} {{ end }}+gateway +info
{{- end -}}

{{/* The key of tls.existingSecret that clients trust. A secret that does not exist yet probably comes from cert-manager. */}}
{{- define "simple-kv.trustedKey" -}}
{{- $files := lookup "v1" "Secret" .Release.Namespace .Values.tls.existingSecret | dig "data" dict -}}
{{- if and $files (not (get $files "ca.crt")) }}tls.crt{{ else }}ca.crt{{ end -}}
{{- end -}}

{{/* The lines for the spec of an application's pod. It gets neither the cluster password nor the nodes' private key.
With shards, they name only shard "a", so they stay the same when shards come and go. */}}
{{- define "simple-kv.gatewaySidecar" -}}
{{- $name := include "simple-kv.name" . -}}
{{- $tls := .Values.tls -}}
{{- $nodes := list -}}
{{- range until (int .Values.nodes) -}}
{{- $nodes = printf "%s-%d.%s-nodes.%s.svc.%s:6379" $name . $name $.Release.Namespace $.Values.clusterDomain | append $nodes -}}
{{- end -}}
initContainers:
  - name: gateway
    image: {{ include "simple-kv.image" . }}
    restartPolicy: Always
    resources: {requests: {cpu: 50m, memory: 32Mi}}
    env:
      - {name: KV_GATEWAY, value: {{ join "," $nodes | quote }}}
      - {name: KV_BIND, value: 127.0.0.1}
      {{- if regexMatch "IPv6|DualStack" (include "simple-kv.families" .) }}
      - {name: KV_HTTP_BIND, value: "::"}
      {{- end }}
      {{- if eq (.Values.gateway.way | default "direct") "nearest" }}
      - {name: KV_GATEWAY_WAY, value: nearest}
      {{- end }}
      - {name: KV_GATEWAY_USER, value: gateway-sidecar}
      - {name: KV_GATEWAY_PASSWORD_FILE, value: /gateway/login/password}
      {{- if $tls.existingSecret }}
      - {name: KV_GATEWAY_CA, value: /gateway/ca/ca.crt}
      {{- end }}
      {{- if $tls.clientCertificates }}
      - {name: KV_GATEWAY_CERT, value: /gateway/tls/tls.crt}
      - {name: KV_GATEWAY_KEY, value: /gateway/tls/tls.key}
      {{- end }}
    securityContext:
      runAsNonRoot: true
      allowPrivilegeEscalation: false
      capabilities: {drop: [ALL]}
      seccompProfile: {type: RuntimeDefault}
    startupProbe: {httpGet: {path: /readyz, port: 8090}, periodSeconds: 1, failureThreshold: 60}
    livenessProbe: {httpGet: {path: /livez, port: 8090}}
    volumeMounts:
      - {name: gateway-login, mountPath: /gateway/login}
      {{- if $tls.existingSecret }}
      - {name: gateway-ca, mountPath: /gateway/ca}
      {{- end }}
      {{- if $tls.clientCertificates }}
      - {name: gateway-tls, mountPath: /gateway/tls}
      {{- end }}
volumes:
  - {name: gateway-login, secret: {secretName: {{ $name }}-gateway}}
  {{- with $tls.existingSecret }}
  - {name: gateway-ca, secret: {secretName: {{ quote . }}, items: [{key: {{ include "simple-kv.trustedKey" $ }}, path: ca.crt}]}}
  {{- end }}
  {{- if $tls.clientCertificates }}
  - {name: gateway-tls, secret: {secretName: {{ $name }}-gateway-tls}}
  {{- end }}
{{- with include "simple-kv.pullSecrets" . }}
{{ . }}
{{- end }}
{{- end -}}
