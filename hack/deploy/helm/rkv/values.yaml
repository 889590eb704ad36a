# docs/operating/kubernetes.md explains how to install, scale, upgrade and restore.

# For the `condition` of a parent chart.
enabled: true

# Objects are named RELEASE, or RELEASE-ALIAS in a dependency. `nameOverride` makes that RELEASE-NAME, and `fullnameOverride`
# replaces the whole name. Neither can change after the installation.
nameOverride: ""
fullnameOverride: ""

# For all objects and pods, except the claims of the nodes.
commonLabels: {}
commonAnnotations: {}

# The number of nodes. Use 3 or 5. Change it with `helm upgrade`, not with `kubectl scale`.
replicas: 3

image:
  # Push the image of the release to a registry of yours, and name it here. A name without a registry gets
  # `global.imageRegistry`.
  repository: rkv
  # Empty for the version of the chart.
  tag: ""
  # Such as "sha256:...".
  digest: ""
  pullPolicy: IfNotPresent
  # Names of Secrets, in addition to `global.imagePullSecrets`.
  pullSecrets: []

# The claims of the nodes. An upgrade cannot change these values: the manual has the steps to grow the volumes.
storage:
  size: 8Gi
  # Empty for the default class.
  className: ""
  labels: {}
  annotations: {}

secrets:
  # A Secret with the keys `cluster-secret` (32 random characters or more) and `root-password`. Empty to generate one.
  existing: ""
  # A Secret with the keys `tls.crt`, `tls.key` and `ca.crt`, for clients. Empty to generate one that lasts ten years.
  existingTls: ""
  # Further host names for a generated certificate.
  hosts: []

backup:
  enabled: true
  schedule: "17 3 * * *"
  # The number of backups that stay on the volume.
  keep: 7
  # Room for one more backup than `keep`, each as large as the data.
  size: 32Gi
  className: ""
  # A claim of yours, instead of a new one.
  existingClaim: ""

# Runs `rkv archive run` if there is a place.
archive:
  # s3://BUCKET/PREFIX, or a folder below /archive with `existingClaim`.
  place: ""
  keepFor: 14d
  # A Secret of yours with the variables for S3, such as AWS_ACCESS_KEY_ID.
  existingSecret: ""
  # A claim of yours, which is mounted at /archive.
  existingClaim: ""

# Creates the cluster from a backup. Only `helm install` uses these values.
restore:
  # The claim that has the file, and the file's path on that volume.
  claim: ""
  file: ""

# Whether a hook removes surplus members before an upgrade or a rollback. Turn it off for tools that run upgrade hooks at the
# first installation, and run `rkv node keep` yourself.
removeMembers: true

# Whether port 10003 serves metrics, without TLS and authentication.
metrics: false

# Further settings of rkvd, such as `RKV_LOG: debug`.
env: {}

# The address to listen on. "[::]" for IPv6.
bindAddress: 0.0.0.0
clusterDomain: cluster.local

# For each node, and for a restore. If you change nothing here, a new release also has the limits 1 CPU and 1Gi.
resources:
  requests:
    cpu: 250m
    memory: 512Mi
# The size of /tmp, where `kubectl exec POD -- rkv ...` buffers its input. Kubernetes evicts a pod that exceeds it.
tmpSize: 4Gi

# For the pods of the nodes.
podLabels: {}
podAnnotations: {}
topologySpreadConstraints: []
# Empty to prefer a different host for each node. `nodeAffinity` also applies to the jobs.
affinity: {}

# For the pods of the hooks, the backups and the archiver.
jobs:
  # Empty for 256Mi of memory, and 250m to 500m of CPU.
  resources: {}
  podLabels: {}
  podAnnotations: {}

# For all pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
# An existing account. No pod mounts its token.
serviceAccountName: ""
# Whether the cluster assigns the user and the groups, which are otherwise 10001. A new release detects OpenShift by itself.
assignedIds: false
# These two override single fields of settings that satisfy the Pod Security Standard `restricted`.
podSecurityContext: {}
securityContext: {}

networkPolicy:
  # Whether a NetworkPolicy allows the traffic that the pods need, and no other.
  enabled: false
  # The peers that may reach the ports for clients and metrics, as in a rule's `from`. Empty for all pods of the namespace.
  clients: []
  # Further egress rules, such as for a relay or a sidecar.
  extraEgress: []
