{{/* Each of these templates prints a line for each value with which a node or a job would not work, or would be unsafe. */}}

{{- define "simple-kv.checkNumbers" -}}
{{- $options := include "simple-kv.options" (dict "root" . "name" "" "shard" "") | fromJson -}}
{{- $units := dict "number" "" "size" ", in whole KiB, MiB or GiB" "time" ", in whole ms, s, m, h or d" -}}
{{- $amounts := dict -}}
{{- range $option, $limits := .Files.Get "files/limits.yaml" | fromYaml -}}
{{- $text := include "simple-kv.text" (get $options $option) -}}
{{- if and $text (not (has $text (slice $limits 3))) -}}
{{- $kind := first $limits -}}
{{- $amount := include "simple-kv.amount" (list $kind $text) | float64 -}}
{{- $least := include "simple-kv.amount" (list $kind (index $limits 1)) | float64 -}}
{{- $most := include "simple-kv.amount" (list $kind (index $limits 2)) | float64 -}}
{{- $_ := set $amounts $option $amount -}}
{{- if or (lt $amount $least) (gt $amount $most) }}
options.{{ $option }} is {{ $text }}; expected a {{ $kind }} from {{ index $limits 1 }} to {{ index $limits 2 }}{{ get $units $kind }}
{{- end -}}
{{- end -}}
{{- end -}}
{{- with .Values.resources | default dict | dig "limits" "memory" "" -}}
{{- $room := include "simple-kv.maxMemory" . -}}
{{- if gt (dig "replication-backlog" 0.0 $amounts) (include "simple-kv.amount" (list "size" $room) | float64) }}
options.replication-backlog must fit into resources.limits.memory, which leaves {{ $room }}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "simple-kv.checkCacheKeys" -}}
{{- with get (.options | default dict) "cache-keys" -}}
{{- $words := regexFindAll "[^ ,]+" . -1 -}}
{{- $named := 0 -}}
{{- $prefixes := 0 -}}
{{- $isWrong := false -}}
{{- range $words -}}
{{- $isPrefix := regexMatch `^(![^*?\[\\]|[^!*?\[\\])[^*?\[\\]*\*$` . -}}
{{- $isWrong = or $isWrong (not (or $isPrefix (regexMatch "^db(25[0-5]|2[0-4][0-9]|1?[0-9]?[0-9])$" .))) -}}
{{- if $isPrefix }}{{ $prefixes = add1 $prefixes }}{{ end -}}
{{- if not (hasPrefix "!" .) }}{{ $named = add1 $named }}{{ end -}}
{{- end -}}
{{- if or $isWrong (eq $named 0) (gt $prefixes 16) }}
options.cache-keys is {{ quote . }}; expected words such as db1 (a database), cache:* (a prefix) and !cache:lock:* (an exception); at most 16 prefixes
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Outside its volumes, a container can write nothing. */}}
{{- define "simple-kv.checkPaths" -}}
{{- $backups := get (.options | default dict) "backup-dir" -}}
{{- $clients := get (.options | default dict) "client-password-file" -}}
{{- $canWrite := eq (dir (clean $backups)) "/data" -}}
{{- $canRead := and (eq (dir $clients) "/run/secrets/simple-kv") (or (not .password) (eq (base $clients) "password")) -}}
{{- $volumes := dict -}}
{{- range .extraVolumes }}{{ $_ := set $volumes .name . }}{{ end -}}
{{- range .extraVolumeMounts -}}
{{- $volume := get $volumes .name | default dict -}}
{{- if not $volume }}
extraVolumeMounts names the volume {{ .name }}; add it to extraVolumes
{{- end -}}
{{- $path := clean .mountPath -}}
{{- if has $path (list (clean $backups) (dir (clean $backups))) -}}
{{- $canWrite = not (or .readOnly (pick $volume "secret" "configMap" "projected" "downwardAPI")) -}}
{{- end -}}
{{- $canRead = or $canRead (hasPrefix (print $path "/") (print $clients "/")) -}}
{{- end -}}
{{- if and $backups (not $canWrite) }}
options.backup-dir needs a volume: expected a writable path of extraVolumeMounts, or a directory in it or in /data
{{- end -}}
{{- if and $clients (not $canRead) }}
options.client-password-file must be in extraVolumeMounts, or be /run/secrets/simple-kv/KEY with a key of your own secret
{{- end -}}
{{- end -}}

{{/* Prints no password. */}}
{{- define "simple-kv.checkLogins" -}}
{{- $gateway := include "simple-kv.gatewayPassword" . -}}
{{- $names := empty $gateway | ternary (list "default") (list "default" "gateway-sidecar") -}}
{{- range include "simple-kv.users" . | splitList "\n" | compact -}}
{{- $name := splitList " " . | first -}}
{{- if or (has $name $names) (gt (len $name) 64) }}
users: the name {{ $name }} is taken, or has more than 64 bytes; "default" is reserved, and so are "metrics" with serviceMonitor.password, and "gateway-sidecar" with gateway.password
{{- end -}}
{{- $names = append $names $name -}}
{{- end -}}
{{- range $key, $file := dict "password" .Values.password "gateway.password" $gateway }}{{ with $file -}}
{{- $lines := regexSplit "\r?\n" . -1 | compact -}}
{{- $isValid := has (len $lines) (list 1 2) -}}
{{- $mayBeOpen := and (eq $key "password") (not (get ($.Values.options | default dict) "client-password-file")) -}}
{{- range $lines -}}
{{- $fits := and (ge (len .) 16) (le (len .) 512) (not (regexMatch "^[ \\x{feff}]|[[:cntrl:]]| $" .)) -}}
{{- $isValid = and $isValid (or $fits (and (eq . "none") $mayBeOpen)) -}}
{{- end -}}
{{- if not $isValid }}
{{ $key }} must have one or two lines of 16 to 512 bytes, without control characters, and without blanks at their ends
{{- end -}}
{{- end }}{{ end -}}
{{- end -}}

{{- define "simple-kv.checkContainer" -}}
{{- $context := dict -}}
{{- range list (include "simple-kv.podSecurityContext" . | fromYaml) .securityContext -}}
{{- range $key, $value := include "simple-kv.withoutNulls" . | fromYaml }}{{ $_ := set $context $key $value }}{{ end -}}
{{- end -}}
{{- if and $context.runAsNonRoot (eq (toString $context.runAsUser) "0") }}
runAsUser 0 needs runAsNonRoot: false
{{- end -}}
{{- if and $context.runAsUser (not (hasKey $context "fsGroup")) }}
podSecurityContext.fsGroup lets the user read the password and write to the disk; set it, or remove runAsUser, too
{{- end -}}
{{- with .service }}{{ if and .loadBalancerSourceRanges (eq (toString .type) "NodePort") }}
service.loadBalancerSourceRanges cannot restrict a NodePort; use the type LoadBalancer, or networkPolicy
{{- end }}{{ end -}}
{{- if and (regexMatch "[:@][^/]*$" .image.repository) .image.tag }}
image.repository has a tag already; remove it there, or remove image.tag
{{- end -}}
{{- end -}}

{{/* The rewind job publishes nothing, and a recovery must not wait for a certificate. */}}
{{- define "simple-kv.checkExposure" -}}
{{- $service := .Values.service | default dict -}}
{{- $isExposed := has (toString $service.type) (list "NodePort" "LoadBalancer") -}}
{{- if and $isExposed (not (or .Values.tls.existingSecret $service.allowPlaintext (.Capabilities.APIVersions.Has "rewind"))) }}
service.type {{ $service.type }} would carry passwords and data out of Kubernetes without encryption. Set tls.existingSecret, as docs/guide/kubernetes.md shows; or, if you trust that network, set service.allowPlaintext: true
{{- end -}}
{{- end -}}

{{/* The services, probes and volumes rely on these variables. */}}
{{- define "simple-kv.checkVariables" -}}
{{- $taken := list "name" "peers" "password-file" "realm" "bootstrap-file" "cluster" "port" "leader-port" "http-port" "data-dir" -}}
{{- $shard := empty .Values.shards | ternary "" "a" -}}
{{- $taken = include "simple-kv.options" (dict "root" . "name" "" "shard" $shard) | fromJson | keys | concat $taken -}}
{{- range .Values.extraEnvVars -}}
{{- if and (hasPrefix "KV_" .name) (has (trimPrefix "KV_" .name | lower | replace "_" "-") $taken) }}
extraEnvVars cannot set {{ .name }}, because the chart chooses it; use options or the other values of the chart
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "simple-kv.checkBackup" -}}
{{- $backup := .Values.backup | default dict -}}
{{- if $backup.remote -}}
{{- if not .Values.storage.enabled }}
backup.remote needs storage.enabled: true, because it copies the files of each node's disk
{{- end -}}
{{- if not (or $backup.existingSecret (hasPrefix "s3:" $backup.remote)) }}
backup.remote needs backup.existingSecret, whose rclone.conf defines the remote; only s3: works without it
{{- end -}}
{{- end -}}
{{- if and $backup.interval (not (include "simple-kv.copiedBackups" .)) }}
backup.interval has an effect only with backup.remote and options.history: 0. The history is copied every minute
{{- else if and $backup.interval (hasKey (.Values.options | default dict) "backup-interval") }}
set either backup.interval or options.backup-interval, not both
{{- end -}}
{{- end -}}

{{- define "simple-kv.checkRewind" -}}
{{- $rewind := .Values.rewind | default dict -}}
{{- $shards := include "simple-kv.clusters" . | fromJson | values -}}
{{- if not (.Capabilities.APIVersions.Has "rewind") -}}
{{- /* A release would store these values, and a later job would get an old consent from `helm get values`. */ -}}
{{- range $key, $value := omit $rewind "claim" "resources" }}{{ if $value }}
rewind.{{ $key }} is only for the job that `helm template -a rewind` renders; see docs/guide/kubernetes.md
{{- end }}{{ end -}}
{{- else -}}
{{- if and $rewind.from (not (include "simple-kv.remote" .)) }}
rewind.from: bucket needs backup.remote
{{- end -}}
{{- if not .Values.storage.enabled }}
rewind needs storage.enabled: true, because the job reads a node's disk. Run kv-cli rewind in a node's pod instead
{{- end -}}
{{- range $key, $value := pick $rewind "confirm" "match" "keepNew" "keepChanged" "force" "inexact" "withUsers" }}{{ if and $value (not $rewind.to) }}
rewind.{{ $key }} needs rewind.to
{{- end }}{{ end -}}
{{- range $key, $value := pick $rewind "overwrite" "maxAge" }}{{ if and $value (not $rewind.from) }}
rewind.{{ $key }} needs rewind.from: bucket
{{- end }}{{ end -}}
{{- if and (not $rewind.from) (ge (int $rewind.node) (int .Values.nodes)) }}
rewind.node counts from 0, so it must be less than nodes
{{- end -}}
{{- if and $rewind.shard (not (has $rewind.shard $shards)) }}
rewind.shard is {{ $rewind.shard }}, which is not in shards
{{- end -}}
{{- $isFile := hasSuffix ".backup" (toString $rewind.to) -}}
{{- if and $isFile (not (or $rewind.claim $rewind.from)) }}
rewind.to names a file, so set rewind.claim or rewind.from
{{- end -}}
{{- if and (not $rewind.shard) (gt (len $shards) 1) (or $rewind.claim $isFile) }}
rewind.claim, or a file in rewind.to, serves one job; set rewind.shard
{{- end -}}
{{- end -}}
{{- end -}}
