{{- $release := include "simple-kv.name" . }}
{{- $values := .Values }}
{{- $users := include "simple-kv.users" . }}
{{- range $name, $shard := include "simple-kv.clusters" . | fromJson }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: {{ $name }}
---
# A StatefulSet gives each node the same name and the same disk after every restart.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ $values.nodes }}
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: {{ $name }}
  template:
    metadata:
      labels:
        app: {{ $name }}
        {{- with $values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with $values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      enableServiceLinks: false   # for a service called "kv", Kubernetes would set KV_PORT
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001            # may read the password and write to the disk
        seccompProfile:
          type: RuntimeDefault
      {{- range $key := list "nodeSelector" "tolerations" "affinity" "priorityClassName" }}
      {{- with get $values $key }}
      {{- dict $key . | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- with $values.spread.topologyKeys }}
      topologySpreadConstraints:
        {{- range . }}
        - maxSkew: 1
          topologyKey: {{ . }}
          whenUnsatisfiable: {{ $values.spread.whenUnsatisfiable }}
          labelSelector:
            matchLabels:
              app: {{ $name }}
        {{- end }}
      {{- end }}
      {{- with $values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      containers:
        - name: simple-kv
          image: {{ $values.image.repository }}{{ with $values.image.tag }}:{{ . }}{{ end }}        # the name of the image in your registry
          imagePullPolicy: {{ $values.image.pullPolicy }}
          env:
            - name: KV_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: KV_PEERS
              value: {{ $name }}-nodes:8080
            - name: KV_PASSWORD_FILE
              value: /run/secrets/simple-kv/password
            {{- if not (hasKey $values.options "bootstrap-expect") }}
            - name: KV_BOOTSTRAP_EXPECT
              value: {{ quote $values.nodes }}
            {{- end }}
            {{- range $option, $value := include "simple-kv.options" (dict "root" $ "name" $name "shard" $shard) | fromJson }}
            - name: KV_{{ upper $option | replace "-" "_" }}
              value: {{ include "simple-kv.text" $value | quote }}
            {{- end }}
          {{- with $values.resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - name: kv
              containerPort: 8080
            - name: leader
              containerPort: 6379
            - name: http
              containerPort: 8090
          lifecycle:
            preStop:              # gives the service time to stop sending new clients to this node
              exec:
                command: [sleep, "5"]
          livenessProbe:
            httpGet:
              path: /livez
              port: http
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 2
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
            - name: password
              mountPath: /run/secrets/simple-kv
            {{- if $users }}
            - name: users
              mountPath: /run/secrets/simple-kv-users
            {{- end }}
            {{- if $values.tls.existingSecret }}
            - name: tls
              mountPath: /run/secrets/simple-kv-tls
            {{- end }}
            {{- if $shard }}
            - name: shards
              mountPath: /etc/simple-kv
            {{- end }}
      volumes:
        - name: password
          secret:
            secretName: {{ $values.existingSecret | default $release | toYaml }}
            defaultMode: 0440
        {{- if $users }}
        - name: users
          secret:
            secretName: {{ $release }}-users
            defaultMode: 0440
        {{- end }}
        {{- with $values.tls.existingSecret }}
        - name: tls
          secret:
            secretName: {{ quote . }}
            defaultMode: 0440
        {{- end }}
        {{- if $shard }}
        - name: shards
          configMap:
            name: {{ $release }}-shards
        {{- end }}
  {{- if not $values.storage.enabled }}
        - name: data
          emptyDir: {}
  {{- else }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $values.storage.size }}
  {{- end }}
{{- end }}
