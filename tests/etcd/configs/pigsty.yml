# The configuration file of Pigsty.
name: etcd-1
data-dir: /var/lib/etcd
listen-client-urls: "https://10.0.0.1:2379,https://127.0.0.1:2379"
advertise-client-urls: "https://10.0.0.1:2379"
listen-peer-urls: "https://10.0.0.1:2380"
initial-advertise-peer-urls: "https://10.0.0.1:2380"
initial-cluster: "etcd-1=https://10.0.0.1:2380"
initial-cluster-state: "new"
initial-cluster-token: "etcd"
heartbeat-interval: 100
election-timeout: 1000
quota-backend-bytes: 17179869184
auto-compaction-mode: periodic
auto-compaction-retention: "24h"
client-transport-security:
  cert-file: "/pki/node.crt"
  key-file: "/pki/node.key"
  trusted-ca-file: "/pki/ca.crt"
peer-transport-security:
  cert-file: "/pki/node.crt"
  key-file: "/pki/node.key"
  trusted-ca-file: "/pki/ca.crt"
logger: zap
log-level: info
log-format: json
log-outputs:
  - "/var/log/etcd.log"
enable-log-rotation: true
log-rotation-config-json: '{"maxsize": 100, "maxage": 14, "compress": true}'
