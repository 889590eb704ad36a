# The settings of the sample file of etcd, most of them empty or with their defaults.
name: 'default'
data-dir:
wal-dir:
listen-client-urls: http://localhost:2379
advertise-client-urls: http://localhost:2379
listen-peer-urls: http://localhost:2380
initial-advertise-peer-urls: http://localhost:2380
initial-cluster:
initial-cluster-state: 'new'
initial-cluster-token: 'etcd-cluster'
heartbeat-interval: 100
election-timeout: 1000
quota-backend-bytes: 0
auto-compaction-mode: periodic
auto-compaction-retention: "1"
snapshot-count: 10000
max-snapshots: 5
max-wals: 5
cors:
discovery:
discovery-fallback: 'proxy'
discovery-proxy:
discovery-srv:
proxy: 'off'
proxy-dial-timeout: 1000
proxy-failure-wait: 5000
proxy-read-timeout: 0
proxy-refresh-interval: 30000
proxy-write-timeout: 5000
enable-pprof: true
force-new-cluster: false
strict-reconfig-check: false
logger: zap
log-level: debug
log-outputs: [stderr]
client-transport-security:
  cert-file:
  key-file:
  trusted-ca-file:
  client-cert-auth: false
  auto-tls: false
peer-transport-security:
  cert-file:
  key-file:
  trusted-ca-file:
  client-cert-auth: false
  auto-tls: false
self-signed-cert-validity: 1
cipher-suites: [
  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
]
tls-min-version: 'TLS1.2'
tls-max-version: 'TLS1.3'
