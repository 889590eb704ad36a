#!/usr/bin/python3 -B
"""Moves a running Kubernetes from etcd 3.5 to rkv and back, by the steps of docs/start/moving-from-etcd.md.

Usage: tests/kubernetes/move.py RKVD [OBJECTS]
Needs root, and `hack/setup.sh --all`. Both stores run with the flags of kubeadm's manifest.
"""

import os
import shutil
import sys
import time

from plane import ADDRESS, TOOLS, control_plane, get, isolate, run, until

OBJECTS = "/api/v1/namespaces/default/configmaps"
# kubeadm gives the flags of etcd 3.5 to this version of Kubernetes.
WITH_ETCD_3_5 = "1.33.0"


def versions(plane):
    items = plane.call("GET", OBJECTS)["items"]
    return {item["metadata"]["name"]: (item["metadata"]["resourceVersion"], item.get("data")) for item in items}


def scale(replicas):
    """Passes only if the controllers' watches deliver the change."""
    run("kubectl", "scale", "deployment/web", f"--replicas={replicas}")
    until(f"there are {replicas} pods", lambda: len(get("pods")["items"]) == replicas)


def move(plane, name, start_next):
    before = versions(plane)
    snapshot, started = plane.folder / f"to-{name}.db", time.monotonic()
    plane.stop("api-server")
    plane.etcdctl("snapshot", "save", snapshot)
    plane.stop("store")
    shutil.move(plane.data, plane.folder / f"before-{name}")
    start_next(snapshot)
    store_seconds = time.monotonic() - started
    plane.start_api_server()
    seconds = time.monotonic() - started
    assert versions(plane) == before, "the objects or their resource versions differ"
    created = plane.call("POST", OBJECTS, {"metadata": {"name": f"on-{name}"}})
    assert int(created["metadata"]["resourceVersion"]) > max(int(version) for version, _ in before.values())
    print(f"{len(before)} objects are on {name}: the store was ready after {store_seconds:.0f} s, the API after {seconds:.0f} s")


def main(rkvd, objects="10000"):
    isolate()
    etcd = TOOLS / "bench/etcd"
    with control_plane() as plane:
        plane.start_store(etcd, version=WITH_ETCD_3_5)
        plane.start_api_server()
        plane.start_controllers("deployment,replicaset,serviceaccount")
        for number in range(int(objects)):
            plane.call("POST", OBJECTS, {"metadata": {"name": f"c{number}"}, "data": {"text": f"{number:1000}"}})
        run("kubectl", "create", "deployment", "web", "--image=none")
        scale(2)

        def start_rkv(snapshot):
            run(rkvd, "restore", snapshot, "--data-dir", plane.data)
            plane.start_store(rkvd, "etcd")

        def start_etcd(snapshot):
            url = f"https://{ADDRESS}:2380"
            member = ["--name=cp1", f"--initial-cluster=cp1={url}", f"--initial-advertise-peer-urls={url}"]
            plane.etcdctl("snapshot", "restore", snapshot, f"--data-dir={plane.data}", *member)
            plane.start_store(etcd, version=WITH_ETCD_3_5)

        move(plane, "rkv", start_rkv)
        scale(3)
        assert f"cp1, https://{ADDRESS}:2380, https://{ADDRESS}:2379" in plane.etcdctl("member", "list")
        move(plane, "etcd", start_etcd)
        scale(4)
        assert plane.processes["controllers"].poll() is None, "the controllers have ended"


if __name__ == "__main__":
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    main(os.path.abspath(sys.argv[1]), *sys.argv[2:])
