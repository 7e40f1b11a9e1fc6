# A cluster of three nodes in Kubernetes:
#
#   ./kv-cli.sh secret kv.secret
#   kubectl create secret generic simple-kv --from-file=password=kv.secret
#   kubectl apply -f docker/kubernetes.yml
#
# Applications connect to simple-kv:6379, where the leader answers, or to simple-kv:8080, where any node that
# is ready does. docs/guide/kubernetes.md explains the rest.
#
# After a change of the chart, replace all lines below with the output of `helm template simple-kv docker/chart`.
---
# Source: simple-kv/templates/nodes.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: simple-kv
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: simple-kv
---
# Source: simple-kv/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: simple-kv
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
# The nodes find each other by this name. It also leads to nodes that are not ready: otherwise nodes that
# start together would not see each other.
apiVersion: v1
kind: Service
metadata:
  name: simple-kv-nodes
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
    spec:
      enableServiceLinks: false   # for a service called "kv", Kubernetes would set KV_PORT
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001            # may read the password and write to the disk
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
          image: simple-kv        # the name of the image in your registry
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
            - name: KV_BOOTSTRAP_EXPECT
              value: "3"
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
      volumes:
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
