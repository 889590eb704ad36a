# The file that k3s and RKE2 generate. Durations are nanoseconds.
name: server-1a2b3c4d
data-dir: /var/lib/etcd
listen-client-urls: https://127.0.0.1:2379,https://10.0.0.1:2379
listen-client-http-urls: https://127.0.0.1:2382
advertise-client-urls: https://10.0.0.1:2379
listen-metrics-urls: http://127.0.0.1:2381
listen-peer-urls: https://127.0.0.1:2380,https://10.0.0.1:2380
initial-advertise-peer-urls: https://10.0.0.1:2380
initial-cluster: server-1a2b3c4d=https://10.0.0.1:2380
initial-cluster-state: new
heartbeat-interval: 500
election-timeout: 5000
snapshot-count: 10000
experimental-initial-corrupt-check: true
experimental-watch-progress-notify-interval: 5000000000
logger: zap
log-outputs:
- stderr
socket-options:
  reuse-address: true
  reuse-port: true
client-transport-security:
  client-cert-auth: true
  cert-file: "/pki/node.crt"
  key-file: "/pki/node.key"
  trusted-ca-file: "/pki/ca.crt"
peer-transport-security:
  client-cert-auth: true
  cert-file: "/pki/node.crt"
  key-file: "/pki/node.key"
  trusted-ca-file: "/pki/ca.crt"
