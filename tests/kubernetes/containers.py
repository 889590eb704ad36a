"""Runs the image of a release in namespaces, in place of a container engine and a kubelet. Call `plane.isolate` first."""

import base64
import json
import os
import re
import shlex
import shutil
import subprocess

from plane import REPOSITORY, get, run

TAG = "rkv:test"
GATEWAY = "10.1.0.254"


class Image:
    """Builds the archive of a release from a daemon, and unpacks it."""

    def __init__(self, rkvd, folder):
        self.root = folder / "root"
        self.root.mkdir(parents=True)
        script = 'source hack/lib/image.sh; archive_images "$0" "$1" | tar --extract --directory "$2"'
        run("bash", "-o", "pipefail", "-ec", script, rkvd, TAG, folder, cwd=REPOSITORY)
        self.manifest = json.loads((folder / "manifest.json").read_text())
        self.config = json.loads((folder / self.manifest[0]["Config"]).read_text())["config"]
        for layer in self.manifest[0]["Layers"]:
            run("tar", "--extract", "--numeric-owner", "--file", folder / layer, "--directory", self.root)

    def launcher(self, user, mounts, variables=()):
        """The words before a command that run it in the read-only image. A mount is (source, path, "ro" or "rw")."""
        script = []
        for source, path, mode in [(self.root, "/", "ro"), ("/dev", "/dev", "ro"), ("/proc", "/proc", "ro"), *mounts]:
            os.makedirs(f"{self.root}{path}", exist_ok=True)
            script.append(shlex.join(["mount", "--bind", "-o", mode, str(source), f"{self.root}{path}"]))
        uid, gid = user.split(":")
        inside = ["env", "-i", *self.config["Env"], *variables, "unshare", f"--root={self.root}", "-S", uid, "-G", gid]
        return ["unshare", "--mount", "sh", "-ec", "\n".join([*script, 'exec "$@"']), "sh", *inside]


class Containers:
    """Each pod has its host name while it runs, and gets a new address at each start."""

    def __init__(self, folder, image):
        self.folder, self.image, self.addresses = folder, image, 0
        self.started, self.launchers, self.hosts = {}, {}, {}
        run("ip", "link", "add", "name", "pods", "up", "type", "bridge")
        run("ip", "address", "add", f"{GATEWAY}/24", "dev", "pods")

    def close(self):
        for pod in list(self.started):
            self.remove(pod)

    def claim(self, name, group=10001):
        """A new volume belongs to root, has `lost+found`, and is writable through the pod's fsGroup."""
        volume = self.folder / "claims" / name
        if not volume.exists():
            (volume / "lost+found").mkdir(mode=0o700, parents=True)
            os.chown(volume, 0, group)
            volume.chmod(0o2775)
        return volume

    def delete_claim(self, name):
        shutil.rmtree(self.claim(name))

    def volume(self, pod, namespace, volume, group):
        if claim := volume.get("persistentVolumeClaim"):
            return self.claim(claim["claimName"], group)
        folder = self.folder / "volumes" / pod / volume["name"]
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        if "emptyDir" in volume:
            folder.chmod(0o777)
            return folder
        data = get("secret", volume["secret"]["secretName"], "--namespace", namespace)["data"]
        for key in [item["key"] for item in volume["secret"].get("items", [])] or data:
            (folder / key).write_bytes(base64.b64decode(data[key]))
            os.chown(folder / key, 0, group)
            (folder / key).chmod(volume["secret"].get("defaultMode", 0o644))
        return folder

    def create(self, pod, spec, namespace="default"):
        """Prepares the volumes and the network of a pod. Returns its command."""
        [container] = spec["containers"]
        assert container["image"].endswith(TAG)
        variables, group = {}, spec["securityContext"]["fsGroup"]

        def expand(text):
            return re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], text)

        for variable in container.get("env", []):
            variables[variable["name"]] = expand(variable["value"]) if "value" in variable else value(pod, namespace, variable["valueFrom"])
        volumes = {"data": self.claim(f"data-{pod}", group)} if "ports" in container else {}
        volumes |= {it["name"]: self.volume(pod, namespace, it, group) for it in spec["volumes"]}
        mounts = [(volumes[it["name"]], it["mountPath"], "ro" if it.get("readOnly") else "rw") for it in container["volumeMounts"]]
        user = "{runAsUser}:{fsGroup}".format(**spec["securityContext"])
        launcher = self.image.launcher(user, mounts, map("=".join, variables.items()))

        self.addresses += 1
        name = f"pod{self.addresses}"
        run("ip", "netns", "add", name)
        run("ip", "link", "add", name, "up", "master", "pods", "type", "veth", "peer", "name", "eth0", "netns", name)
        address = f"address add 10.1.0.{self.addresses}/24 dev eth0"
        for step in [address, "link set eth0 up", "link set lo up", f"route add default via {GATEWAY}"]:
            run("ip", "-netns", name, *step.split())
        self.launchers[pod] = ["nsenter", f"--net=/run/netns/{name}", *launcher]
        return [*self.launchers[pod], *container["command"], *map(expand, container["args"])]

    def publish(self):
        (self.folder / "hosts").write_text("127.0.0.1 localhost\n" + "".join(self.hosts.values()))
        (self.folder / "hosts").replace(self.image.root / "etc/hosts")

    def start(self, pod, spec, host, namespace="default"):
        """Returns the address of the pod."""
        command = self.create(pod, spec, namespace)
        self.hosts[pod] = f"10.1.0.{self.addresses} {host}\n"
        self.publish()
        with open(self.folder / f"{pod}.log", "a") as log:
            self.started[pod] = subprocess.Popen(command, stdout=log, stderr=log)
        return f"10.1.0.{self.addresses}"

    def run_job(self, job):
        return run(*self.create("job", job["spec"]["template"]["spec"]))

    def execute(self, pod, *command, **options):
        return run(*self.launchers[pod], *command, **options)

    def stop(self, pod):
        self.started[pod].terminate()
        self.started[pod].wait(30)
        self.remove(pod)

    def remove(self, pod):
        process = self.started.pop(pod)
        process.kill()
        process.wait()
        # The old address answers nothing from now on.
        run(*self.launchers.pop(pod)[:2], "ip", "link", "delete", "eth0")
        del self.hosts[pod]
        self.publish()


def value(pod, namespace, source):
    if reference := source.get("configMapKeyRef"):
        return get("configmap", reference["name"], "--namespace", namespace)["data"][reference["key"]]
    if reference := source.get("secretKeyRef"):
        return base64.b64decode(get("secret", reference["name"], "--namespace", namespace)["data"][reference["key"]]).decode()
    assert source["fieldRef"]["fieldPath"] == "metadata.name"
    return pod
