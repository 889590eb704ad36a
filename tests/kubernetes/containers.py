"""Runs the containers of pod specifications with Docker, in place of a kubelet."""

import base64
import os
import re
import shutil

from plane import get, run


class Containers:
    """Each pod has its DNS name while it runs, and gets a new address at each start."""

    def __init__(self, folder, network):
        self.folder, self.network, self.addresses = folder, network, 1
        self.started = set()
        # Docker assigns a chosen address only in a subnet that was given to it.
        run("docker", "network", "create", "--internal", network)
        subnet = run("docker", "network", "inspect", "--format={{(index .IPAM.Config 0).Subnet}}", network).strip()
        run("docker", "network", "rm", network)
        run("docker", "network", "create", "--internal", f"--subnet={subnet}", network)
        self.prefix = subnet.rsplit(".", 1)[0]

    def close(self):
        for name in list(self.started):
            self.remove(name)
        run("docker", "network", "rm", self.network)

    def name(self, pod):
        return f"{self.network}-{pod}"

    def claim(self, name):
        """A new volume belongs to root, has `lost+found`, and is writable through the pod's fsGroup."""
        volume = self.folder / "claims" / name
        if not volume.exists():
            (volume / "lost+found").mkdir(mode=0o700, parents=True)
            os.chown(volume, 0, 10001)
            volume.chmod(0o2775)
        return volume

    def delete_claim(self, name):
        shutil.rmtree(self.claim(name))

    def secret(self, pod, volume):
        folder = self.folder / "secrets" / pod / volume["name"]
        folder.mkdir(parents=True, exist_ok=True)
        data = get("secret", volume["secret"]["secretName"])["data"]
        for key in [item["key"] for item in volume["secret"].get("items", [])] or data:
            (folder / key).write_bytes(base64.b64decode(data[key]))
            os.chown(folder / key, 0, 10001)
            (folder / key).chmod(volume["secret"].get("defaultMode", 0o644))
        return folder

    def options(self, pod, spec):
        [container] = spec["containers"]
        variables = {}

        def expand(text):
            return re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], text)

        for variable in container.get("env", []):
            variables[variable["name"]] = expand(variable["value"]) if "value" in variable else value(pod, variable["valueFrom"])
        volumes = {"data": self.claim(f"data-{pod}")} if "ports" in container else {}
        for volume in spec["volumes"]:
            claim = volume.get("persistentVolumeClaim")
            volumes[volume["name"]] = self.claim(claim["claimName"]) if claim else self.secret(pod, volume)
        self.addresses += 1
        user = spec["securityContext"]
        options = [f"--name={self.name(pod)}", f"--network={self.network}", f"--ip={self.prefix}.{self.addresses}"]
        options += ["--read-only", "--cap-drop=ALL", "--no-healthcheck", f"--user={user['runAsUser']}:{user['fsGroup']}"]
        options += [f"--env={name}={text}" for name, text in variables.items()]
        for mount in container["volumeMounts"]:
            options.append(f"--volume={volumes[mount['name']]}:{mount['mountPath']}:{'ro' if mount.get('readOnly') else 'rw'}")
        return [*options, f"--entrypoint={container['command'][0]}", container["image"], *map(expand, container["args"])]

    def start(self, pod, spec, host):
        self.started.add(pod)
        run("docker", "run", "--detach", f"--network-alias={host}", *self.options(pod, spec))

    def run_job(self, job):
        return run("docker", "run", "--rm", *self.options("job", job["spec"]["template"]["spec"]))

    def execute(self, pod, *command):
        return run("docker", "exec", self.name(pod), *command)

    def stop(self, pod):
        run("docker", "stop", "--time=30", self.name(pod))
        self.remove(pod)

    def remove(self, pod):
        self.started.remove(pod)
        with open(self.folder / f"{pod}.log", "a") as log:
            log.write(run("sh", "-c", 'docker logs "$0" 2>&1; docker rm --force --volumes "$0"', self.name(pod)))


def value(pod, source):
    if reference := source.get("configMapKeyRef"):
        return get("configmap", reference["name"])["data"][reference["key"]]
    if reference := source.get("secretKeyRef"):
        return base64.b64decode(get("secret", reference["name"])["data"][reference["key"]]).decode()
    assert source["fieldRef"]["fieldPath"] == "metadata.name"
    return pod
