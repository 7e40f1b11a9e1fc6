{{/* The name of the service. A chart that depends on this one usually has the name of the release itself. */}}
{{- define "simple-kv.name" -}}
{{- $release := .Release.Name -}}
{{- .Values.fullnameOverride | default (contains .Chart.Name $release | ternary $release (print $release "-" .Chart.Name)) -}}
{{- end -}}

{{/* JSON: {name of each StatefulSet: its shard, or ""}. Shard "a" keeps the names, and so the disks, of a release
without shards. */}}
{{- define "simple-kv.clusters" -}}
{{- $name := include "simple-kv.name" . -}}
{{- $clusters := dict $name "" -}}
{{- range $shard, $_ := .Values.shards -}}
{{- $_ := set $clusters (eq $shard "a" | ternary $name (print $name "-" $shard)) $shard -}}
{{- end -}}
{{- toJson $clusters -}}
{{- end -}}

{{/* A value as text. Helm reads numbers as floats, and would print a million as 1e+06. */}}
{{- define "simple-kv.text" -}}
{{- if kindIs "float64" . }}{{ int64 . }}{{ else }}{{ . }}{{ end -}}
{{- end -}}

{{/* The bytes, milliseconds or number that a node reads from a text; negative if it cannot. Takes a list: kind, text. */}}
{{- define "simple-kv.amount" -}}
{{- $sizes := dict "b" 1 "k" 1e3 "m" 1e6 "g" 1e9 "kb" 1024 "kib" 1024 "mb" 1048576 "mib" 1048576 "gb" 1073741824 "gib" 1073741824 -}}
{{- $units := dict "size" $sizes "time" (dict "ms" 1 "s" 1e3 "m" 6e4 "h" 36e5 "d" 864e5) -}}
{{- $text := and (eq (first .) "time") (hasSuffix "M" (last .)) | ternary (last .) (lower (last .)) -}}
{{- $digits := regexFind "^[0-9]{1,20}" $text -}}
{{- $factor := eq $digits $text | ternary 1 (dig (first .) (trimPrefix $digits $text) 0 $units) -}}
{{- if and $digits $factor }}{{ mulf (float64 $digits) $factor }}{{ else }}-1{{ end -}}
{{- end -}}

{{/* A dict as YAML. Helm leaves some nulls in the values of a chart on which another one depends. */}}
{{- define "simple-kv.withoutNulls" -}}
{{- $kept := dict -}}
{{- range $key, $value := . }}{{ if not (kindIs "invalid" $value) }}{{ $_ := set $kept $key $value }}{{ end }}{{ end -}}
{{- toYaml $kept -}}
{{- end -}}

{{/* The securityContext of a pod, as YAML. Takes the values. */}}
{{- define "simple-kv.podSecurityContext" -}}
{{- $context := .podSecurityContext | default dict -}}
{{- eq (toString $context.enabled) "false" | ternary dict (omit $context "enabled") | include "simple-kv.withoutNulls" -}}
{{- end -}}

{{/* Takes a list: the root, a registry or "", and an image, whose registry it replaces. global.imageRegistry comes
first, unless another chart gives it another form. */}}
{{- define "simple-kv.inRegistry" -}}
{{- $global := get ((first .).Values.global | default dict) "imageRegistry" -}}
{{- $isUsable := and (kindIs "string" $global) (regexMatch "^[-\\w.]+(:[0-9]+)?(/[-\\w./]*)?$" (toString $global)) -}}
{{- $registry := ternary $global (index . 1) $isUsable | default "" | trimSuffix "/" -}}
{{- if and $registry (not (hasPrefix (print $registry "/") (last .))) -}}
{{- $registry }}/{{ regexReplaceAll "^([^/]*[.:][^/]*|localhost)/" (last .) "" -}}
{{- else -}}
{{- last . -}}
{{- end -}}
{{- end -}}

{{/* The line imagePullSecrets of a pod, or nothing. Other charts take a global secret as NAME or as {name: NAME}. */}}
{{- define "simple-kv.pullSecrets" -}}
{{- $secrets := list -}}
{{- $global := get (.Values.global | default dict) "imagePullSecrets" -}}
{{- range kindIs "slice" $global | ternary $global (list $global) | concat (.Values.image.pullSecrets | default list) -}}
{{- $secret := pick (kindIs "map" . | ternary . (dict "name" .)) "name" -}}
{{- if and $secret.name (kindIs "string" $secret.name) }}{{ $secrets = append $secrets $secret }}{{ end -}}
{{- end -}}
{{- with uniq $secrets }}imagePullSecrets: {{ toJson . }}{{ end -}}
{{- end -}}

{{- define "simple-kv.passwordKey" -}}
{{- .Values.existingSecretPasswordKey | default "password" -}}
{{- end -}}

{{- define "simple-kv.image" -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion -}}
{{- include "simple-kv.inRegistry" (list . .Values.image.registry .Values.image.repository) -}}
{{- if not (regexMatch "[:@][^/]*$" .Values.image.repository) }}{{ hasPrefix "@" $tag | ternary "" ":" }}{{ $tag }}{{ end -}}
{{- end -}}

{{/* The lines of a service's spec that choose between IPv4 and IPv6. */}}
{{- define "simple-kv.families" -}}
{{- range $key, $value := pick (.Values.service | default dict) "ipFamilies" "ipFamilyPolicy" }}{{ with $value }}{{ dict $key . | toYaml | nindent 2 }}{{ end }}{{ end -}}
{{- end -}}

{{/* The --max-memory for a container's limit. "Plan the memory" in docs/guide/deploy.md explains the numbers. */}}
{{- define "simple-kv.maxMemory" -}}
{{- $limit := include "simple-kv.text" . -}}
{{- $number := regexFind "^[0-9.]+" $limit -}}
{{- $units := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- $mib := divf (mulf $number (get $units (trimPrefix $number $limit))) 1048576 -}}
{{- if lt $mib 32.0 -}}
{{- fail (printf "resources.limits.memory is %s, but a node needs at least 32Mi" $limit) -}}
{{- end -}}
{{- divf (subf $mib 25) 1.25 | floor | int64 }}MiB
{{- end -}}

{{/* The users file, or nothing. */}}
{{- define "simple-kv.users" -}}
{{- range .Values.users }}{{ println . }}{{ end -}}
{{- if and .Values.serviceMonitor.enabled .Values.serviceMonitor.password -}}
{{- println "metrics monitor" (trim .Values.serviceMonitor.password | sha256sum) -}}
{{- end -}}
{{- end -}}

{{- define "simple-kv.existingAclSecret" -}}
{{- get (.Values.acl | default dict) "existingSecret" | default "" -}}
{{- end -}}

{{/* The name of the secret with the ACL file, or nothing. A node reads only one such file. */}}
{{- define "simple-kv.aclSecret" -}}
{{- $ofGateway := include "simple-kv.gatewayPassword" . | empty | ternary "" (print (include "simple-kv.name" .) "-gateway") -}}
{{- include "simple-kv.existingAclSecret" . | default $ofGateway -}}
{{- end -}}

{{/* The name of the pods' service account, or nothing. */}}
{{- define "simple-kv.account" -}}
{{- with .Values.serviceAccount }}{{ .name | default (empty .annotations | ternary "" (include "simple-kv.name" $)) }}{{ end -}}
{{- end -}}

{{/* The labels of a pod. Takes a list: the root, and dicts of further labels, of which the last one wins. They name no
version, so that a new chart alone restarts no pod. Selectors use only "app": Kubernetes refuses to change them. */}}
{{- define "simple-kv.podLabels" -}}
{{- $root := first . -}}
{{- $labels := dict "app.kubernetes.io/name" $root.Chart.Name "app.kubernetes.io/instance" $root.Release.Name -}}
{{- range prepend (rest .) $root.Values.commonLabels -}}
{{- range $key, $value := . }}{{ $_ := set $labels $key $value }}{{ end -}}
{{- end -}}
{{- toYaml $labels -}}
{{- end -}}

{{/* The labels of any other object. Takes the same list as simple-kv.podLabels. */}}
{{- define "simple-kv.labels" -}}
{{- $root := first . -}}
{{- $labels := dict "app.kubernetes.io/managed-by" $root.Release.Service -}}
{{- range $key, $text := dict "app.kubernetes.io/version" $root.Chart.AppVersion "helm.sh/chart" (print $root.Chart.Name "-" $root.Chart.Version) -}}
{{- $_ := replace "+" "_" $text | trunc 63 | trimAll "-_." | set $labels $key -}}
{{- end -}}
{{- merge (include "simple-kv.podLabels" . | fromYaml) $labels | toYaml -}}
{{- end -}}

{{/* The annotations in the metadata of an object, or nothing. Takes the same list as simple-kv.podLabels. */}}
{{- define "simple-kv.annotations" -}}
{{- $all := dict -}}
{{- range prepend (rest .) (first .).Values.commonAnnotations -}}
{{- range $key, $value := . }}{{ $_ := set $all $key $value }}{{ end -}}
{{- end -}}
{{- with $all }}{{ dict "annotations" . | toYaml | nindent 2 }}{{ end -}}
{{- end -}}

{{/* How many pods of a cluster the user's budget lets a drain take at once; nothing for the default. Kubernetes rounds a
percentage up. */}}
{{- define "simple-kv.drainedPods" -}}
{{- $budget := .Values.podDisruptionBudget | default dict | include "simple-kv.withoutNulls" | fromYaml -}}
{{- range $key, $pods := dig "enabled" true $budget | ternary (pick $budget "minAvailable" "maxUnavailable") dict -}}
{{- if kindIs "string" $pods }}{{ $pods = div (trimSuffix "%" $pods | atoi | mul $.Values.nodes | add 99) 100 }}{{ end -}}
{{- eq $key "minAvailable" | ternary (sub $.Values.nodes $pods) $pods | min $.Values.nodes -}}
{{- end -}}
{{- end -}}

{{/* JSON: {option: value} for the nodes of one StatefulSet. Takes a dict with root, name and shard. */}}
{{- define "simple-kv.options" -}}
{{- $values := .root.Values -}}
{{- $options := $values.options | default dict | deepCopy -}}
{{- /* YAML reads yes, no, on and off as booleans. */ -}}
{{- range $option, $value := $options -}}
{{- if kindIs "bool" $value -}}
{{- $words := eq $option "link-compression" | ternary (list "on" "off") (list "yes" "no") -}}
{{- $_ := set $options $option (ternary (first $words) (last $words) $value) -}}
{{- end -}}
{{- end -}}
{{- /* Pods get each other's old addresses. Nodes refuse the nodes of a cluster with another name. */ -}}
{{- if ne .name "simple-kv" -}}
{{- $_ := set $options "cluster" .name -}}
{{- end -}}
{{- if or (regexMatch "IPv6|DualStack" (include "simple-kv.families" .root)) (pick $options "bind" "http-bind") -}}
{{- $_ := merge $options (dict "bind" "::" "http-bind" "::") -}}
{{- end -}}
{{- $limit := $values.resources | default dict | dig "limits" "memory" "" -}}
{{- if and $limit (not (hasKey $options "max-memory")) -}}
{{- $_ := set $options "max-memory" (include "simple-kv.maxMemory" $limit) -}}
{{- end -}}
{{- if include "simple-kv.users" .root -}}
{{- $_ := set $options "users-file" "/run/secrets/simple-kv-users/users" -}}
{{- end -}}
{{- if include "simple-kv.aclSecret" .root -}}
{{- $_ := set $options "acl-file" "/run/secrets/simple-kv-acl/users.acl" -}}
{{- end -}}
{{- if $values.tls.existingSecret -}}
{{- $_ := set $options "tls-cert" "/run/secrets/simple-kv-tls/tls.crt" -}}
{{- $_ := set $options "tls-key" "/run/secrets/simple-kv-tls/tls.key" -}}
{{- end -}}
{{- if $values.tls.clientCertificates -}}
{{- $_ := set $options "tls-ca" "/run/secrets/simple-kv-tls/ca.crt" -}}
{{- end -}}
{{- if include "simple-kv.remote" .root -}}
{{- $_ := set $options "offsite-file" "/run/simple-kv-offsite/copied" -}}
{{- with include "simple-kv.copiedBackups" .root -}}
{{- $_ := merge $options (dict "backup-dir" . "backup-keep" 2 "backup-interval" ($values.backup.interval | default (ternary "1d" "1h" (hasKey $options "backup-at")))) -}}
{{- end -}}
{{- end -}}
{{- if .shard -}}
{{- $_ := set $options "shard" .shard -}}
{{- $_ := set $options "shards" "/etc/simple-kv/shards" -}}
{{- end -}}
{{- toJson $options -}}
{{- end -}}
