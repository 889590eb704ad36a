#!/usr/bin/python3 -B
"""Runs an API server on a store that has a quota on the ConfigMaps of one namespace.

Usage: tests/kubernetes/quota.py RKVD
Needs root, and `hack/setup.sh --all`. `rkv` has to be beside the daemon.
"""

import os
import subprocess
import sys

from plane import control_plane, isolate, run


def main(rkvd):
    isolate()
    with control_plane() as plane:
        plane.start_store(rkvd, "etcd")
        plane.start_api_server()
        files = {"cacert": "ca.crt", "cert": "healthcheck-client.crt", "key": "healthcheck-client.key"}
        rkv = [os.path.join(os.path.dirname(rkvd), "rkv"), "--endpoints=https://127.0.0.1:2379"]
        rkv += [f"--{flag}={plane.pki}/etcd/{file}" for flag, file in files.items()]
        run("kubectl", "create", "namespace", "acme")
        create = ["kubectl", "--namespace=acme", "create", "configmap"]
        run(*create, "one")
        run(*rkv, "rule", "add", "acme", "quota", "--prefix=/registry/configmaps/acme/", "--set=keys=2")
        run(*create, "two")

        refused = subprocess.run([*create, "three"], capture_output=True, text=True, check=False)
        print(refused.stderr, end="")
        assert "rule acme: /registry/configmaps/acme/three exceeds the quota of 2 keys" in refused.stderr
        run("kubectl", "create", "configmap", "elsewhere")
        run("kubectl", "--namespace=acme", "label", "configmap", "one", "changed=yes")
        run("kubectl", "--namespace=acme", "delete", "configmap", "two")
        run(*create, "three")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(os.path.abspath(sys.argv[1]))
