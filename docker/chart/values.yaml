# The values of the chart, with their defaults. docs/guide/kubernetes.md has examples.
#
# Many names are the same as in the charts of Valkey and Bitnami. But existingSecret, serviceMonitor and prometheusRule
# are at the top level, not under auth or metrics, and persistence is called storage.

# The name of the service, and the beginning of all other names. The default is RELEASE-simple-kv, or the name of the
# release if it contains "simple-kv". With another name, the nodes get new, empty disks.
fullnameOverride: ""

# A chart that depends on this one shares these values with it. Other global values have no effect here.
global:
  imageRegistry: ""       # replaces the registry of image and backup.image
  imagePullSecrets: []    # in addition to image.pullSecrets

image:
  registry: ""            # such as registry.example:5000
  repository: simple-kv   # the name of the image in your registry
  tag: ""                 # the version of the chart
  pullPolicy: IfNotPresent
  pullSecrets: []         # names of secrets

# The number of nodes; with shards, in each shard. Three survive the loss of one.
# When you lower it, the job NAME-shrink first removes the surplus pods from the quorum:
# - Do not change the password or tls in the same upgrade. The job would use the new settings with the old pods.
# - A surplus pod that restarts after the job votes again. Remove it with `simple-kv forget`.
# - If you cancel the upgrade after the job, the surplus pods restart after about five minutes, and rejoin.
nodes: 3

# leader: a pod is ready if both of its ports serve. local: the port 8080 is enough; for applications that use only this port.
# "": a release keeps what its pods have, which is local if 0.3.0 installed it. A new release gets leader.
# `helm template` and Argo CD cannot see the pods, so for them "" always means leader.
readiness: ""

# Each probe also takes initialDelaySeconds, periodSeconds, timeoutSeconds, failureThreshold and successThreshold.
startupProbe:
  enabled: false          # a node passes the liveness probe while it reads its data
livenessProbe:
  enabled: true
readinessProbe:
  enabled: true
  periodSeconds: 2

# How long a new pod must be ready before an update replaces the next one.
# With shards: if your DNS caches addresses for longer than 30 s, set this to the extra seconds.
minReadySeconds: 0

# Of each cluster or shard. By default, `kubectl drain` takes one pod at a time, and none of two.
# With backup.remote or without storage, the pods have an emptyDir, so a drain needs --delete-emptydir-data.
# An evicted pod stays Pending until `kubectl uncordon` if no other machine can take it, as with a local disk.
podDisruptionBudget:
  enabled: true
  maxUnavailable: null    # a number or a percentage
  minAvailable: null      # instead of maxUnavailable
  unhealthyPodEvictionPolicy: ""

# As in the spec of a service. With IPv6 or two families, the nodes also listen on IPv6.
service:
  type: ""                # ClusterIP, NodePort or LoadBalancer. The services NAME-local and NAME-nodes stay internal
  allowPlaintext: false   # true: a NodePort or LoadBalancer needs no TLS. Its network can then read passwords and data
  annotations: {}         # also only of the service for applications
  loadBalancerSourceRanges: []   # the only networks that a LoadBalancer admits, such as [192.0.2.0/24]
  ipFamilies: []          # [IPv6] if your pods have only such addresses
  ipFamilyPolicy: ""

# The disk of each node. Kubernetes refuses to change these values after the installation.
storage:
  enabled: true           # false: a node loses its data with its pod, and fetches the data from the others
  size: 10Gi              # five times the data leaves room for the history
  className: ""           # the default class of the Kubernetes cluster

# By default, all disks stay. "whenScaled: Delete" deletes those of removed nodes, and with "whenDeleted: Delete",
# `helm uninstall` deletes all data.
persistentVolumeClaimRetentionPolicy: {}

# The requests and limits of each node. With limits.memory, the chart sets --max-memory to (limit - 25 MiB) / 1.25.
resources: {}

# The password of clients and nodes, with at least 16 characters. Or the name of your own secret.
# Without either, create a secret with the name of the service.
password: null
existingSecret: ""
existingSecretPasswordKey: password

# With a password, the chart adds the user "gateway-sidecar" and the secret NAME-gateway, and its notes print a gateway
# for the pods of your applications. With acl.existingSecret, they also print a line that you must add to that file.
# To replace the password without closing connections, upgrade to "OLD\nNEW", and then to "NEW\nOLD". Run
# `simple-kv failover`, and upgrade to "NEW". Wait two minutes after each upgrade.
gateway:
  password: null
  # With three nodes in three zones, "nearest" saves each command a round trip between zones.
  way: direct

# Further users, as lines of the users file: "NAME CLASS SHA-256 [PREFIX ...]".
users: []

acl:
  existingSecret: ""      # a secret with the key "users.acl": an ACL file of Redis, without the names in users

# The chart's test and jobs are TLS clients. They need ca.crt in the secret, or the whole chain in tls.crt.
# For the rewind job, the certificate must name the service or the pods. With clientCertificates, the jobs present
# the nodes' certificate, so it must be valid for both server and client authentication.
tls:
  existingSecret: ""          # a secret with tls.crt and tls.key. Clients must then use TLS
  clientCertificates: false   # true: clients need a certificate that ca.crt of this secret has signed

# Further options of the nodes, such as "fsync: everysec" for a cache. docs/reference/options.md explains them.
options: {}

# Off-site backups: a second container in each pod copies the node's history to a bucket.
# If your network policies restrict egress, let the pods reach the bucket.
# With "history: 0" in options, the container uploads backups instead, and each disk needs room for three of them.
# To restore one, list the files with rewind.from=bucket, and set rewind.to to one of them.
backup:
  remote: ""              # as rclone names it, such as s3:bucket/production
  existingSecret: ""      # a secret with the key "rclone.conf". Without it, s3: uses the role of the service account
  interval: ""            # only with "history: 0" in options: the time between backups. The default is 1h
  image: rclone/rclone:1.73.3
  resources: {}           # the default requests 128Mi, and allows 512Mi

# Of the pods. With annotations, the chart creates the account; its default name is that of the service.
serviceAccount:
  name: ""
  annotations: {}         # on AWS, an IAM role here can replace backup.existingSecret

# Of all pods. simple-kv needs no token, so false is enough. By default, the service account decides.
automountServiceAccountToken: null

# The job that rewinds the data. Only `helm template -a rewind` renders it: see docs/guide/kubernetes.md.
# To read a node's disk, the job runs on that node's machine.
rewind:
  to: ""                  # before-flush, 10m, a time or latest. Without it, the job lists the range and the flushes
  confirm: false          # false: the job only shows what would change
  match: ""               # only the keys of this pattern
  keepNew: false          # as the options --keep-new, --keep-changed, --force, --inexact and --with-users of rewind
  keepChanged: false
  force: false
  inexact: false
  withUsers: false
  shard: ""               # the default is one job for each shard
  node: null              # the number of the pod whose history is read. The default is 0; from the bucket, all
  from: ""                # bucket: read backup.remote instead of a node's disk
  overwrite: false        # from the bucket: also restore into a cluster that has keys
  maxAge: ""              # from the bucket: download only newer files, such as 2d
  claim: ""               # your PersistentVolumeClaim, in which the job saves the present data for an undo
  resources: {}           # the default requests little, and allows twice the memory of a node

# Further volumes of each pod, such as one for the option backup-dir.
extraVolumes: []
extraVolumeMounts: []

# Further variables of each node, and containers of its pod, as in the spec of a pod.
extraEnvVars: []
extraContainers: []
extraInitContainers: []

# On OpenShift, set the three numbers to null, or leave all of it out with "enabled: false".
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001          # may read the password and write to the disk
  seccompProfile:
    type: RuntimeDefault

# Of each container.
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# Scheduling, as in the spec of a pod.
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""

# The nodes of a cluster or shard are spread evenly over each of these labels of the machines.
# By default, this is only a preference, so that you can drain one of three machines without a fourth.
spread:
  topologyKeys: [kubernetes.io/hostname]
  whenUnsatisfiable: ScheduleAnyway   # DoNotSchedule enforces the spread

podAnnotations: {}
podLabels: {}
commonLabels: {}          # of all objects and pods, but not of the disks
commonAnnotations: {}     # of all objects, but not of their pods and disks

# Admits only the nodes, pods of the namespace with the label "NAME-OF-THE-SERVICE-client: true", and these lists.
# Their items are those of "from" in a NetworkPolicy.
networkPolicy:
  enabled: false
  clients: []             # may connect to the ports 6379 and 8080
  monitoring: []          # may connect to the port 8090

# For the Prometheus Operator. Prometheus logs in as a user of the class "monitor": set password or existingSecret.
serviceMonitor:
  enabled: false
  password: null          # the chart adds the user "metrics" with this password
  existingSecret: ""      # or a secret with the keys "username" and "password", of a user in users or acl
  labels: {}              # those by which your Prometheus selects ServiceMonitors
  interval: 15s

# The alerts of docs/guide/monitoring.md, for this release. They need serviceMonitor.
prometheusRule:
  enabled: false
  extraLabels: {}         # those by which your Prometheus selects rules. The default is serviceMonitor.labels
  rules: []               # your own, in addition. Helm expands no templates in them

# The shards and their slots, such as {a: 0-8191, b: 8192-16383}. Shard "a" has the nodes and the data of the release
# without shards. Read docs/guide/kubernetes.md before you change the slots: Helm does not move keys.
shards: {}

# The DNS domain of the Kubernetes cluster, for the addresses in the map of shards.
clusterDomain: cluster.local
