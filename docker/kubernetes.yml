# A cluster of three nodes in Kubernetes:
#
#   ./kv-cli.sh secret kv.secret
#   kubectl create secret generic simple-kv --from-file=password=kv.secret
#   kubectl apply -f docker/kubernetes.yml
#
# Applications connect to simple-kv:6379, where the leader answers, or to simple-kv:8080, where any node that
# is ready does. docs/guide/kubernetes.md explains the rest.
#
# After a change of the chart, replace all lines below with the output of
# `helm template simple-kv docker/chart --no-hooks | grep -v -e managed-by: -e helm.sh/chart:`.
---
# Source: simple-kv/templates/nodes.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: simple-kv
  labels:
    app.kubernetes.io/instance: simple-kv
    app.kubernetes.io/name: simple-kv
    app.kubernetes.io/version: 0.13.0
spec:
  maxUnavailable: 1   # 0 with two nodes, because a leader needs both
  selector:
    matchLabels:
      app: simple-kv
---
# Source: simple-kv/templates/nodes.yaml
# The number of nodes; it must equal "replicas". It is in a file, so that a change restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: simple-kv-nodes
  labels:
    app.kubernetes.io/instance: simple-kv
    app.kubernetes.io/name: simple-kv
    app.kubernetes.io/version: 0.13.0
data:
  count: "3"
---
# Source: simple-kv/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: simple-kv
  labels:
    app.kubernetes.io/instance: simple-kv
    app.kubernetes.io/name: simple-kv
    app.kubernetes.io/version: 0.13.0
spec:
  selector:
    app: simple-kv
  ports:
    - name: kv
      port: 8080
    - name: leader
      port: 6379
---
# Source: simple-kv/templates/services.yaml
# Leads to the local ports, also without a leader. If no pod is ready then, the service must ignore readiness,
# so it also leads to pods that start or stop.
apiVersion: v1
kind: Service
metadata:
  name: simple-kv-local
  labels:
    app.kubernetes.io/instance: simple-kv
    app.kubernetes.io/name: simple-kv
    app.kubernetes.io/version: 0.13.0
spec:
  publishNotReadyAddresses: true
  selector:
    app: simple-kv
  ports:
    - name: kv
      port: 8080
---
# Source: simple-kv/templates/services.yaml
# The nodes find each other by this name. It also leads to nodes that are not ready: otherwise nodes that
# start together would not see each other.
apiVersion: v1
kind: Service
metadata:
  name: simple-kv-nodes
  labels:
    app.kubernetes.io/instance: simple-kv
    app.kubernetes.io/name: simple-kv
    app.kubernetes.io/version: 0.13.0
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: simple-kv
  ports:
    - name: kv
      port: 8080

---
# Source: simple-kv/templates/nodes.yaml
# A StatefulSet gives each node the same name and the same disk after every restart.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: simple-kv
  labels:
    app: simple-kv
    app.kubernetes.io/instance: simple-kv
    app.kubernetes.io/name: simple-kv
    app.kubernetes.io/version: 0.13.0
spec:
  serviceName: simple-kv-nodes
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: simple-kv
  template:
    metadata:
      labels:
        app: simple-kv
        app.kubernetes.io/instance: simple-kv
        app.kubernetes.io/name: simple-kv
    spec:
      enableServiceLinks: false   # for a service called "kv", Kubernetes would set KV_PORT
      # preStop, --shutdown-timeout, and a reserve
      terminationGracePeriodSeconds: 300
      securityContext:
        fsGroup: 10001
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: simple-kv
      containers:
        - name: simple-kv
          image: simple-kv:0.13.0       # the name of the image in your registry
          imagePullPolicy: IfNotPresent
          env:
            - name: KV_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: KV_PEERS
              value: simple-kv-nodes:8080
            - name: KV_PASSWORD_FILE
              value: /run/secrets/simple-kv/password
            - name: KV_REALM
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: KV_BOOTSTRAP_FILE
              value: /etc/simple-kv-nodes/count
          ports:
            - name: kv
              containerPort: 8080
            - name: leader
              containerPort: 6379
            - name: http
              containerPort: 8090
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - |
                    #!/bin/sh
                    # Kubernetes may stop a pod while another one is down. So wait while the others would lose their leader.
                    # Kubernetes no longer updates the file of a pod that stops, so the node also checks that waiting can help.
                    is_needed() {
                        [ "$(cat "$KV_BOOTSTRAP_FILE")" -ge 3 ] && answers '/readyz?leader' 200 && answers '/safe-to-stop?or-never' 503
                    }
                    answers() {
                        printf 'GET %s HTTP/1.0\r\n\r\n' "$1" | nc -w 2 127.0.0.1 8090 | grep -q "^HTTP/1.. $2"
                    }
                    end=$(($(date +%s) + 240))
                    # Clients of shards find the next leader by its name. If that pod is new, DNS caches its old address for up to 30 s.
                    if [ -n "${KV_SHARD-}" ] && [ "$(cat "$KV_BOOTSTRAP_FILE")" -ge 3 ] && answers '/readyz?leader' 200; then sleep 25; fi
                    while [ "$(date +%s)" -lt "$end" ] && is_needed; do sleep 1; done
                    sleep 5 # the service stops sending new clients to this node
          livenessProbe:
            httpGet:
              path: /livez?forgotten=300
              port: http
          readinessProbe:
            httpGet:
              path: /readyz?leader
              port: http
            periodSeconds: 2
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          volumeMounts:
            - name: data
              mountPath: /data
            - name: data   # for a restore. With an emptyDir, `kubectl drain` would refuse the pod
              mountPath: /tmp
              subPath: tmp
            - name: password
              mountPath: /run/secrets/simple-kv
            - name: nodes
              mountPath: /etc/simple-kv-nodes
      volumes:
        - name: nodes
          configMap:
            name: simple-kv-nodes
        - name: password
          secret:
            secretName: simple-kv
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
