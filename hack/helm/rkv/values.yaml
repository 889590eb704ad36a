# docs/operating/kubernetes.md explains how to install, scale, upgrade and restore.

# The number of nodes. Use 3 or 5. Change it with `helm upgrade`, not with `kubectl scale`.
replicas: 3

image:
  # Push the image of the release to a registry of yours, and name it here.
  repository: rkv
  # Empty for the version of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

storage:
  size: 8Gi
  # Empty for the default class.
  className: ""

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

resources:
  requests:
    cpu: 250m
    memory: 512Mi
podAnnotations: {}
nodeSelector: {}
tolerations: []
# Empty to prefer a different host for each node.
affinity: {}
