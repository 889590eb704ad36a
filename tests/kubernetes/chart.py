#!/usr/bin/python3 -B
"""Installs the Helm chart into a real API server, and runs its pods through the failures that an orchestrator causes.

Usage: tests/kubernetes/chart.py RKVD
Needs root, and `hack/setup.sh --all`. `rkv` has to be beside the daemon.
"""

import json
import os
import sys
import time
from contextlib import closing

from containers import Containers, Image
from plane import REPOSITORY, control_plane, get, isolate, run, until

CHART = REPOSITORY / "hack/deploy/helm/rkv"


class Release:
    def __init__(self, name, containers):
        self.name, self.containers = name, containers
        self.values = ["--set=image.repository=rkv", "--set=image.tag=test"]

    def hook(self, name, *values):
        """The job of a hook, once the API server has accepted all hooks."""
        flags = [*self.values, *values, "--dry-run=server", "--show-only=templates/hooks.yaml"]
        hooks = run("helm", "template", self.name, CHART, *flags)
        listed = run("kubectl", "create", "--dry-run=server", "--filename=-", "--output=jsonpath={@}{'\\n'}", input=hooks)
        return next(it for it in map(json.loads, listed.splitlines()) if it["metadata"]["name"] == f"{self.name}-{name}")

    def apply(self, *values):
        run("helm", "upgrade", "--install", "--no-hooks", self.name, CHART, *self.values, *values)

    def start(self, *numbers):
        spec = get("statefulset", self.name)["spec"]
        for number in numbers:
            pod = f"{self.name}-{number}"
            self.containers.start(pod, spec["template"]["spec"], f"{pod}.{spec['serviceName']}.default.svc.cluster.local")

    def rkv(self, *arguments, number=0):
        return self.containers.execute(f"{self.name}-{number}", "rkv", *arguments)

    def expect(self, what, count):
        """Waits until the pods are ready and the only members, and checks the data. Returns their ids."""

        def members():
            for number in range(count):
                self.containers.execute(f"{self.name}-{number}", "rkvd", "health")
            found = json.loads(self.rkv("node", "ls", "-o", "json"))
            ids = {it["name"]: it["id"] for it in found if it["role"] == "voter" and it["reachable"]}
            return len(found) == len(ids) == count and ids

        ids = until(what, members)
        print(f"{what}: {ids}", flush=True)
        return ids

    def expect_data(self, what, count):
        ids = self.expect(what, count)
        assert all(self.rkv("get", "kept", number=number).strip() == "value" for number in range(count))
        return ids


def check_archiver(release, place):
    release.apply("--set=env.RKV_LOG=warn", "--set=archive.place=/archive/archive", "--set=archive.existingClaim=db-backup")
    until("the archiver's pod is admitted", lambda: get("pods", "-l", "app.kubernetes.io/component=archive")["items"])
    release.containers.start("archiver", get("deployment", "db-archive")["spec"]["template"]["spec"], "archiver")
    until("the archive has a base", lambda: list(place.glob("*/base/*")))
    print(release.containers.execute("archiver", "rkv", "archive", "status", "/archive/archive"), flush=True)
    release.containers.remove("archiver")


def check(containers):
    release = Release("db", containers)
    run("helm", "lint", "--strict", CHART)
    run("kubectl", "label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted")
    release.apply("--set=metrics=true", "--set=env.RKV_SNAPSHOT_BYTES=67108864")
    # The pods are refused if they break the rules of the namespace.
    until("the controller has created all pods at once", lambda: len(get("pods")["items"]) == 3)
    assert get("service", "db-nodes")["spec"]["publishNotReadyAddresses"]
    assert get("poddisruptionbudget", "db")["spec"]["maxUnavailable"] == 1
    secrets = [get("secret", name)["data"] for name in ("db-secrets", "db-tls")]

    release.start(0, 1)
    until("a pod is alive without the third", lambda: containers.execute("db-0", "rkvd", "health", "--live"))
    release.start(2)
    first = release.expect("installed", 3)
    release.rkv("put", "kept", "value")

    containers.remove("db-0")
    containers.delete_claim("data-db-0")
    release.start(0)
    replaced = release.expect_data("the first pod has lost its volume", 3)
    assert replaced["db-0"] not in first.values()

    for number in range(3):
        containers.remove(f"db-{number}")
    release.start(2, 1, 0)
    assert release.expect_data("all pods have new addresses", 3) == replaced

    for replicas in (5, 1, 3):
        containers.run_job(release.hook("members", f"--set=replicas={replicas}"))
        release.apply(f"--set=replicas={replicas}")
        running = len(containers.started)
        for number in range(replicas, running):
            containers.stop(f"db-{number}")
            containers.delete_claim(f"data-db-{number}")
        release.start(*range(running, replicas))
        release.expect_data(f"scaled to {replicas}", replicas)
    assert secrets == [get("secret", name)["data"] for name in ("db-secrets", "db-tls")], "an upgrade has changed a secret"

    release.apply("--set=env.RKV_LOG=warn", "--set=backup.keep=2")
    for number in (2, 1, 0):
        containers.stop(f"db-{number}")
        release.rkv("put", f"without-{number}", "x", number=(number + 1) % 3)
        release.start(number)
        release.expect_data(f"db-{number} is upgraded", 3)

    backups = containers.claim("db-backup")
    of_another_cluster = backups / "backup-20010101T000000Z-0000000000000001.rkv"
    of_another_cluster.touch()
    for _ in range(3):
        containers.run_job(get("cronjob", "db-backup")["spec"]["jobTemplate"])
        # Backups of the same second have the same name.
        time.sleep(1)
    oldest, _, newest = sorted(file.name for file in backups.glob("*.rkv"))
    assert oldest == of_another_cluster.name

    check_archiver(release, backups / "archive")

    run("helm", "uninstall", "db")
    restore = ["--set=restore.claim=db-backup", f"--set=restore.file={newest}"]
    try:
        release.hook("restore", *restore, "--set=replicas=1")
    except OSError as error:
        assert "may have data of the old cluster" in str(error)
    else:
        raise AssertionError("a restore was accepted beside the old claims")
    for number in range(3):
        containers.remove(f"db-{number}")
        containers.delete_claim(f"data-db-{number}")
    # Also the claims that scaling down has left.
    for number in range(5):
        # The controller that would release the claim does not run.
        run("kubectl", "patch", "pvc", f"data-db-{number}", "--type=merge", '--patch={"metadata":{"finalizers":null}}')
        run("kubectl", "delete", "pvc", f"data-db-{number}")
    containers.run_job(release.hook("restore", *restore))
    release.apply()
    release.start(1, 2, 0)
    release.expect_data("restored", 3)


def main(rkvd):
    isolate()
    with control_plane() as plane:
        image = Image(rkvd, plane.folder / "image")
        plane.start_store(rkvd, "etcd")
        plane.start_api_server()
        plane.start_controllers("statefulset,deployment,replicaset,serviceaccount")
        with closing(Containers(plane.folder, image)) as containers:
            check(containers)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(os.path.abspath(sys.argv[1]))
