apiVersion: v2
name: rkv
description: A Raft-replicated store that speaks etcd's API, and runs services as WebAssembly modules
type: application
# hack/release.sh refuses to build if these differ from the version in Cargo.toml.
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.27.0-0"
