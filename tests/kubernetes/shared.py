#!/usr/bin/python3 -B
"""Runs helm with its hooks and `--wait` against an API server, its controllers and its scheduler, as in a shared cluster.

Usage: tests/kubernetes/shared.py RKVD [CASE]...
Needs root, and `hack/setup.sh --all`. `rkv` has to be beside the daemon.
"""

import json
import os
import shutil
import subprocess
import sys
from contextlib import closing

import policies
from containers import Containers, Image
from kubelet import CONTROLLERS, POOL, TAINT, Kubelet
from plane import REPOSITORY, TIMEOUT, control_plane, get, isolate, run, until

CHART = REPOSITORY / "hack/deploy/helm/rkv"
# The commit of the release 0.2.0.
RELEASED = "f50c2828"
IMAGE = {"image": {"tag": "test"}}
SINGLE = IMAGE | {"replicas": 1}
COMPONENT = "app.kubernetes.io/component"
SERVICE = """
import { command, outbox, service, t, table } from "rkv";
const mail = outbox("mail", { data: t.string });
export default service({
  name: "post",
  tables: [table("people", { row: { name: t.string }, key: ["name"] })],
  outboxes: [mail],
  commands: { send: command({}, (tx) => { tx.send(mail, "hello"); }) },
});
"""


class Release:
    """Has a namespace of the same name."""

    def __init__(self, name, containers):
        self.name, self.containers = name, containers

    def helm(self, verb, chart, values, *flags):
        flags = [f"--namespace={self.name}", f"--timeout={TIMEOUT}s", "--values=-", *flags]
        return run("helm", verb, self.name, chart, *flags, input=json.dumps(values))

    def refusal(self, verb, chart, values, *flags):
        try:
            self.helm(verb, chart, values, *flags)
        except OSError as error:
            return str(error)
        raise AssertionError(f"{values} was accepted")

    def uninstall(self):
        run("helm", "uninstall", self.name, f"--namespace={self.name}", "--wait")
        until("the pods are gone", lambda: not self.all("pods"))

    def kubectl(self, *arguments):
        return run("kubectl", f"--namespace={self.name}", *arguments)

    def all(self, kind):
        return {it["metadata"]["name"]: it for it in get(kind, f"--namespace={self.name}")["items"]}

    def uids(self, kinds):
        return {(kind, name): it["metadata"]["uid"] for kind in kinds.split() for name, it in self.all(kind).items()}

    def rkv(self, *arguments, nodes=None, **options):
        return self.containers.execute(f"{nodes or self.name}-0", "rkv", *arguments, **options)


class Cases:
    def __init__(self, plane, kubelet, webhooks, rkv):
        self.plane, self.kubelet, self.webhooks, self.rkv = plane, kubelet, webhooks, rkv
        self.containers = kubelet.containers
        run("bash", "-o", "pipefail", "-c", 'git archive "$0" hack/helm | tar -xC "$1"', RELEASED, plane.folder, cwd=REPOSITORY)
        self.old_chart = plane.folder / "hack/helm/rkv"

    def parent(self, chart, *aliases):
        """A chart that depends on `chart`. Like many, it has a Service with the name of the release, unless `chart` is old."""
        folder = self.plane.folder / "parent"
        shutil.rmtree(folder, ignore_errors=True)
        shutil.copytree(chart, folder / "charts/rkv")
        needs = [{"name": "rkv", "version": "*", "alias": alias, "condition": f"{alias}.enabled"} for alias in aliases]
        (folder / "Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": needs}))
        if len(aliases) > 1:
            service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "{{ .Release.Name }}"}, "spec": {"ports": [{"port": 80}]}}
            (folder / "templates").mkdir()
            (folder / "templates/service.yaml").write_text(json.dumps(service, indent=1))
        return folder

    def every_pod_runs_under_the_policies(self):
        release = Release("db", self.containers)
        policies.restricted_namespace("db", mesh="true")
        values = IMAGE | {
            "global": {"imageRegistry": "registry.example.com", "imagePullSecrets": ["registry"]},
            "commonLabels": {"team": 7, COMPONENT: "wrong"},
            "commonAnnotations": {"owner": "ann"},
            "nodeSelector": POOL,
            "tolerations": [TAINT],
            "networkPolicy": {"enabled": True, "clients": [{"podSelector": {"matchLabels": {"app": "shop"}}}]},
        }
        release.helm("install", CHART, values, "--wait", "--wait-for-jobs")
        release.rkv("put", "kept", "value")
        release.helm("upgrade", CHART, values, "--wait")
        release.kubectl("create", "job", "now", "--from=cronjob/db-backup")
        release.kubectl("wait", "--for=condition=Complete", "job/now", f"--timeout={TIMEOUT}s")
        release.kubectl("delete", "job", "now")
        rules = release.all("networkpolicies").values()

        claim = release.uids("pvc")["pvc", "db-backup"]
        release.uninstall()
        for number in range(3):
            release.kubectl("delete", "pvc", f"data-db-{number}")
            self.containers.delete_claim(f"data-db-{number}")
        policies.low_default_limits("db")
        [backup] = self.containers.claim("db-backup").glob("*.rkv")
        release.helm("install", CHART, values | {"restore": {"claim": "db-backup", "file": backup.name}}, "--wait=legacy")
        assert release.rkv("get", "kept") == "value"
        assert release.uids("pvc")["pvc", "db-backup"] == claim

        pods = [it for it in self.kubelet.seen.values() if it["metadata"]["namespace"] == "db"]
        assert {it["spec"]["containers"][-1]["name"] for it in pods} == {"rkvd", "bind", "members", "backup", "restore"}
        objects = get("statefulsets,services,cronjobs,poddisruptionbudgets,secrets", "--namespace=db", "-l", COMPONENT)["items"]
        for metadata in (it["metadata"] for it in [*pods, *objects]):
            assert (metadata["labels"]["team"], metadata["annotations"]["owner"]) == ("7", "ann"), metadata
        node = release.all("pods")["db-0"]["metadata"]["labels"]
        for pod in pods:
            spec, labels = pod["spec"], pod["metadata"]["labels"]
            assert spec["nodeName"] != "host-0" and spec["imagePullSecrets"] == [{"name": "registry"}], spec
            assert spec["containers"][-1]["image"] == "registry.example.com/rkv:test"
            assert not any("projected" in volume for volume in spec["volumes"]), "the pod has a token"
            is_node = spec["containers"][-1]["name"] == "rkvd"
            assert (labels[COMPONENT] == "node") == is_node
            assert policies.allows(rules, "egress", labels, {}, 53) and not policies.allows(rules, "egress", labels, {}, 443)
            for port, expected in [(10001, is_node), (10002, True)]:
                assert policies.allows(rules, "egress", labels, node, port)
                assert policies.allows(rules, "ingress", node, labels, port) == expected
        assert [policies.allows(rules, "ingress", node, {"app": app}, 10002) for app in ("shop", "other")] == [True, False]
        release.uninstall()

    def an_old_release_is_upgraded_and_grows(self):
        release = Release("old", self.containers)
        release.helm("install", self.old_chart, SINGLE | {"podAnnotations": {"a": "b"}}, "--create-namespace")
        until("the old release serves", lambda: "old-0" in self.containers.started and release.rkv("put", "kept", "value") is not None)
        kinds = "statefulsets services cronjobs pvc"
        before = release.uids(kinds)
        assert release.all("pvc")["old-backup"]["status"]["phase"] == "Pending"

        # The first has only the old chart's defaults, the second the new chart's.
        for flag in ("--reuse-values", "--reset-then-reuse-values"):
            release.helm("upgrade", CHART, {}, flag, "--wait")
            assert release.uids(kinds) == before
            pod = release.all("pods")["old-0"]
            assert pod["metadata"]["annotations"]["a"] == "b" and pod["spec"]["securityContext"]["runAsUser"] == 10001
            assert "limits" not in pod["spec"]["containers"][0]["resources"]
        assert "cannot be renamed" in release.refusal("upgrade", CHART, {"fullnameOverride": "other"}, "--reuse-values")

        # The steps of the manual.
        larger = {"storage": {"size": "16Gi"}, "backup": {"size": "64Gi"}}
        assert "--cascade=orphan" in release.refusal("upgrade", CHART, larger, "--reuse-values")
        release.kubectl("patch", "pvc", "data-old-0", "--patch", '{"spec":{"resources":{"requests":{"storage":"16Gi"}}}}')
        release.kubectl("delete", "statefulset", "old", "--cascade=orphan")
        release.helm("upgrade", CHART, larger, "--reuse-values", "--wait")
        assert release.all("pods")["old-0"]["metadata"]["uid"] == pod["metadata"]["uid"], "the node was restarted"
        release.helm("upgrade", CHART, {"replicas": 2}, "--reuse-values", "--wait")
        sizes = {name: it["status"]["capacity"]["storage"] for name, it in release.all("pvc").items()}
        assert sizes == {"data-old-0": "16Gi", "data-old-1": "16Gi", "old-backup": "64Gi"}, sizes
        assert release.rkv("get", "kept") == "value"
        release.uninstall()

    def aliases_do_not_collide(self):
        release, parent = Release("shop", self.containers), self.parent(CHART, "orders", "locks")
        policies.restricted_namespace("shop", openshift="true")
        values = {"global": {"other": 1}, "orders": SINGLE | {"enabled": True}, "locks": SINGLE | {"enabled": False}}
        release.helm("install", parent, values, "--wait")
        assert set(release.all("statefulsets")) == {"shop-orders"}
        release.helm("upgrade", parent, {"locks": {"enabled": True, "fullnameOverride": "mutex"}}, "--reuse-values", "--wait")
        services = release.all("services")
        assert set(services) == {"shop", "shop-orders", "shop-orders-nodes", "mutex", "mutex-nodes"}
        for name in ("shop-orders", "mutex"):
            selector = ",".join(map("=".join, services[name]["spec"]["selector"].items()))
            assert release.kubectl("get", "pods", "--selector", selector, "--output=name") == f"pod/{name}-0\n"
            release.rkv("put", "key", name, nodes=name)
        same = {"fullnameOverride": "same"}
        assert "would share names" in release.refusal("template", parent, {"orders": same, "locks": same})
        release.uninstall()

    def an_old_dependency_keeps_its_names(self):
        release = Release("app", self.containers)
        release.helm("install", self.parent(self.old_chart, "store"), {"store": SINGLE}, "--create-namespace")
        until("the old release serves", lambda: "app-0" in self.containers.started and release.rkv("put", "kept", "value") is not None)
        parent, values = self.parent(CHART, "store"), {"store": SINGLE | {"enabled": True}}
        before = release.uids("statefulsets services pvc")
        release.helm("upgrade", parent, values, "--wait")
        assert release.uids("statefulsets services pvc") == before
        release.uninstall()
        release.helm("install", parent, values, "--wait")
        assert release.rkv("get", "kept") == "value"
        release.uninstall()

        # A tool that only renders the chart cannot look for the old names.
        rendered = release.helm("template", parent, {"store": {"secrets": {"existing": "mine"}, "assignedIds": True}})
        assert "runAsUser" not in rendered and "runAsNonRoot" in rendered
        assert "serviceName: app-nodes" in rendered and 'app.kubernetes.io/name: "store"' not in rendered

    def the_command_line_works_in_a_pod(self):
        release = Release("tools", self.containers)
        policies.restricted_namespace("tools", openshift="true")
        release.helm("install", CHART, SINGLE, "--wait")
        assert (self.containers.claim("data-tools-0") / "rkv").stat().st_uid == policies.ASSIGNED_ID
        release.rkv("put", "kept", "value")
        exported = release.rkv("export")
        release.rkv("put", "kept", "other")
        release.rkv("import", input=exported)
        assert release.rkv("get", "kept") == "value"

        (self.plane.folder / "post.ts").write_text(SERVICE)
        built = run(self.rkv, "module", "build", "post.ts", cwd=self.plane.folder).strip()
        with open(self.plane.folder / built, "rb") as module:
            release.rkv(f"--timeout={TIMEOUT}s", "machine", "add", "post", "-", stdin=module)
        release.rkv("machine", "import", "post", "-", "--table=people", input='{"name": "ann"}\n')
        assert "ann" in release.rkv("machine", "rows", "post", "people")

        # No public CA signs for a test, so the receiver's CA is added to the image's file.
        with open(self.containers.image.root / "etc/ssl/certs/ca-certificates.crt", "a") as bundle:
            bundle.write((self.plane.pki / "ca.crt").read_text())
        release.rkv("machine", "call", "post", "send")
        command = ["rkv", "machine", "relay", "post", "mail", f"--url={policies.URL}/mail"]
        with subprocess.Popen([*self.containers.launchers["tools-0"], *command]) as relay:
            try:
                until("the message has arrived", lambda: self.webhooks.received or relay.poll() is not None)
            finally:
                relay.kill()
        assert self.webhooks.received == ["hello"]
        release.uninstall()


# Once its API is announced, the chart takes the cluster for OpenShift.
ON_KUBERNETES = ["every_pod_runs_under_the_policies", "an_old_dependency_keeps_its_names"]
ON_OPENSHIFT = ["an_old_release_is_upgraded_and_grows", "aliases_do_not_collide", "the_command_line_works_in_a_pod"]


def main(rkvd, chosen):
    isolate()
    with control_plane() as plane:
        image = Image(rkvd, plane.folder / "image")
        plane.start_store(rkvd, "etcd")
        plane.start_api_server()
        plane.start_controllers(CONTROLLERS)
        plane.start_scheduler()
        with closing(Containers(plane.folder, image)) as containers, closing(Kubelet(plane, containers)) as kubelet:
            cases = Cases(plane, kubelet, policies.Webhooks(plane), os.path.join(os.path.dirname(rkvd), "rkv"))
            for name in ON_KUBERNETES + ON_OPENSHIFT:
                if name == ON_OPENSHIFT[0]:
                    policies.announce_openshift()
                if name in chosen or not chosen:
                    getattr(cases, name)()
                    print(f"passed: {name}", flush=True)


if __name__ == "__main__":
    if len(sys.argv) < 2 or not set(sys.argv[2:]) <= {*ON_KUBERNETES, *ON_OPENSHIFT}:
        sys.exit(f"{__doc__}The cases are {', '.join(ON_KUBERNETES + ON_OPENSHIFT)}.")
    main(os.path.abspath(sys.argv[1]), sys.argv[2:])
