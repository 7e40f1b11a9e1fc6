# The values that the chart has gained since 0.3.0, with their defaults. `helm upgrade --reuse-values` replaces values.yaml
# with the one of the old chart, so templates/_upgrades.tpl takes the missing values from here. A test compares both files.
# For the same reason, the schema must not require a new value.
readiness: ""
service:
  type: ""
  allowPlaintext: false
  annotations: {}
  loadBalancerSourceRanges: []
  ipFamilies: []
  ipFamilyPolicy: ""
acl:
  existingSecret: ""
extraVolumes: []
extraVolumeMounts: []
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
backup:
  remote: ""
  existingSecret: ""
  interval: ""
  image: rclone/rclone:1.73.3
  resources: {}
serviceAccount:
  name: ""
  annotations: {}
rewind:
  to: ""
  confirm: false
  match: ""
  keepNew: false
  keepChanged: false
  force: false
  inexact: false
  withUsers: false
  shard: ""
  node: null
  from: ""
  overwrite: false
  maxAge: ""
  claim: ""
  resources: {}
global:
  imageRegistry: ""
  imagePullSecrets: []
startupProbe:
  enabled: false
livenessProbe:
  enabled: true
readinessProbe:
  enabled: true
  periodSeconds: 2
minReadySeconds: 0
podDisruptionBudget:
  enabled: true
  maxUnavailable: null
  minAvailable: null
  unhealthyPodEvictionPolicy: ""
persistentVolumeClaimRetentionPolicy: {}
existingSecretPasswordKey: password
extraEnvVars: []
extraContainers: []
extraInitContainers: []
commonLabels: {}
prometheusRule:
  enabled: false
  extraLabels: {}
  rules: []
image:
  registry: ""
automountServiceAccountToken: null
commonAnnotations: {}
gateway:
  password: null
  way: direct
