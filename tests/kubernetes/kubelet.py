"""Plays the kubelets and the volume driver for a real scheduler and real controllers."""

import copy
import http.client
import threading
import traceback

from containers import TAG

CONTROLLERS = "statefulset,serviceaccount,job,garbagecollector,resourcequota,persistentvolume-binder,pvc-protection"
DRIVER = "disk.example.com"
POOL = {"pool": "databases"}
TAINT = {"key": "dedicated", "value": "databases", "effect": "NoSchedule"}


def path_of(kind, item):
    return "/api/v1/namespaces/{namespace}/{kind}/{name}".format(kind=kind, **item["metadata"])


class Kubelet:
    """Three hosts are in a tainted pool, and one is not. The default storage class binds a claim when a pod uses it."""

    def __init__(self, plane, containers):
        self.api, self.containers = copy.copy(plane), containers
        self.api.connection = None
        # All pods that were scheduled, and the addresses of the running pods, both by uid.
        self.seen, self.addresses = {}, {}
        self.is_closed, self.failure = threading.Event(), None
        for number in range(4):
            self.add_host(f"host-{number}", in_pool=number > 0)
        metadata = {"name": "disks", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
        disks = {"metadata": metadata, "provisioner": DRIVER, "volumeBindingMode": "WaitForFirstConsumer", "allowVolumeExpansion": True}
        self.api.call("POST", "/apis/storage.k8s.io/v1/storageclasses", disks)
        self.thread = threading.Thread(target=self.work)
        self.thread.start()

    def close(self):
        self.is_closed.set()
        self.thread.join()
        assert self.failure is None, self.failure

    def add_host(self, name, in_pool):
        labels = {"kubernetes.io/hostname": name} | (POOL if in_pool else {})
        status = {"capacity": {"cpu": "16", "memory": "64Gi", "pods": "110"}, "conditions": [{"type": "Ready", "status": "True"}]}
        self.api.call("POST", "/api/v1/nodes", {"metadata": {"name": name, "labels": labels}, "status": status})
        # This also removes the taint of a new host.
        self.api.call("PATCH", f"/api/v1/nodes/{name}", {"spec": {"taints": [TAINT] if in_pool else []}})

    def work(self):
        while not self.is_closed.wait(0.5):
            for kind, tend in [("persistentvolumeclaims", self.tend_claim), ("pods", self.tend_pod)]:
                try:
                    for item in self.api.call("GET", f"/api/v1/{kind}")["items"]:
                        tend(item)
                except Exception as error:
                    # A controller may have been faster.
                    if not any(f"'reason': '{reason}'" in str(error) for reason in ("NotFound", "AlreadyExists", "Conflict")):
                        traceback.print_exc()
                        self.failure = error
                        return

    def tend_claim(self, claim):
        metadata, size = claim["metadata"], claim["spec"]["resources"]["requests"]
        host = metadata.get("annotations", {}).get("volume.kubernetes.io/selected-node")
        if claim["status"]["phase"] == "Bound" and claim["status"]["capacity"] != size:
            self.api.call("PATCH", f"/api/v1/persistentvolumes/{claim['spec']['volumeName']}", {"spec": {"capacity": size}})
            self.api.call("PATCH", path_of("persistentvolumeclaims", claim) + "/status", {"status": {"capacity": size}})
        elif host and "volumeName" not in claim["spec"]:
            term = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [host]}]}
            spec = {key: claim["spec"][key] for key in ("accessModes", "storageClassName")} | {
                "capacity": size,
                "claimRef": {key: metadata[key] for key in ("namespace", "name", "uid")},
                "csi": {"driver": DRIVER, "volumeHandle": metadata["uid"]},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
            }
            self.api.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": f"pv-{metadata['uid']}"}, "spec": spec})

    def tend_pod(self, pod):
        metadata, spec = pod["metadata"], pod["spec"]
        name, uid = metadata["name"], metadata["uid"]
        if "nodeName" not in spec:
            return
        if "deletionTimestamp" in metadata:
            if self.addresses.pop(uid, None):
                self.containers.stop(name)
            self.api.call("DELETE", path_of("pods", pod), {"gracePeriodSeconds": 0, "preconditions": {"uid": uid}})
            return
        # A sidecar is not run, but it keeps its pod from ending.
        [container] = [it for it in spec["containers"] if it["image"].endswith(TAG)]
        if uid not in self.seen:
            self.seen[uid] = pod
            host = f"{name}.{spec.get('subdomain', 'none')}.{metadata['namespace']}.svc.cluster.local"
            self.addresses[uid] = self.containers.start(name, spec | {"containers": [container]}, host, metadata["namespace"])
        if uid not in self.addresses:
            return
        code, phase = self.containers.started[name].poll(), "Running"
        assert code is None or spec["restartPolicy"] == "Never", f"{name} has exited with {code}"
        if code is not None and len(spec["containers"]) == 1:
            phase = "Succeeded" if code == 0 else "Failed"
            del self.addresses[uid]
            self.containers.remove(name)
        ready = str(code is None and is_ready(self.addresses[uid], container))
        if phase != pod["status"]["phase"] or not any(it["type"] == "Ready" and it["status"] == ready for it in pod["status"]["conditions"]):
            condition = {"type": "Ready", "status": ready, "lastTransitionTime": metadata["creationTimestamp"]}
            self.api.call("PATCH", path_of("pods", pod) + "/status", {"status": {"phase": phase, "conditions": [condition]}})


def is_ready(address, container):
    if "readinessProbe" not in container:
        return True
    probe = container["readinessProbe"]
    [port] = [it["containerPort"] for it in container["ports"] if it["name"] == probe["httpGet"]["port"]]
    connection = http.client.HTTPConnection(address, port, timeout=probe["timeoutSeconds"])
    try:
        connection.request("GET", probe["httpGet"]["path"])
        return connection.getresponse().status == 200
    except (OSError, http.client.HTTPException):
        return False
    finally:
        connection.close()
