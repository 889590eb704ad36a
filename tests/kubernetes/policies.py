"""The policies of a shared cluster. The API server enforces its own; a webhook stands for a service mesh and for OpenShift."""

import base64
import json
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from plane import ADDRESS, get, run, until

URL = f"https://{ADDRESS}:8443"
ASSIGNED_ID = 1000680000


def create(api, kind, name, namespace=None, metadata=None, **fields):
    metadata = {"name": name, "namespace": namespace} | (metadata or {})
    run("kubectl", "create", "--filename=-", input=json.dumps({"apiVersion": api, "kind": kind, "metadata": metadata} | fields))


def restricted_namespace(name, **labels):
    """The quota demands requests and limits, because the range has no defaults for containers."""
    create("v1", "Namespace", name, metadata={"labels": {"pod-security.kubernetes.io/enforce": "restricted"} | labels})
    hard = {"requests.cpu": "4", "requests.memory": "8Gi", "limits.cpu": "8", "limits.memory": "8Gi"}
    create("v1", "ResourceQuota", "all", name, spec={"hard": hard})
    create("v1", "LimitRange", "pods", name, spec={"limits": [{"type": "Pod", "max": {"cpu": "2", "memory": "2Gi"}}]})
    create("networking.k8s.io/v1", "NetworkPolicy", "deny", name, spec={"podSelector": {}, "policyTypes": ["Ingress", "Egress"]})
    until("the quota is in force", lambda: get("resourcequota", "all", "--namespace", name)["status"].get("used"))


def low_default_limits(namespace):
    """A container without limits of its own is refused if it requests more than these."""
    limit = {"type": "Container", "default": {"cpu": "200m", "memory": "128Mi"}, "maxLimitRequestRatio": {"cpu": "4", "memory": "2"}}
    create("v1", "LimitRange", "containers", namespace, spec={"limits": [limit]})


def announce_openshift():
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    names = {"kind": "SecurityContextConstraints", "plural": "securitycontextconstraints"}
    spec = {"group": "security.openshift.io", "scope": "Cluster", "names": names, "versions": [version]}
    create("apiextensions.k8s.io/v1", "CustomResourceDefinition", "securitycontextconstraints.security.openshift.io", spec=spec)
    until("the API is announced", lambda: "security.openshift.io/v1" in run("kubectl", "api-versions"))


def inject_sidecar(pod):
    small = {"cpu": "10m", "memory": "16Mi"}
    context = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
    proxy = {"name": "proxy", "image": "proxy", "securityContext": context, "resources": {"requests": small, "limits": small}}
    if pod["metadata"].get("annotations", {}).get("sidecar.istio.io/nativeSidecar") == "true":
        return [{"op": "add", "path": "/spec/initContainers", "value": [proxy | {"restartPolicy": "Always"}]}]
    return [{"op": "add", "path": "/spec/containers/0", "value": proxy}]


def assign_ids(pod):
    """Returns None to refuse the pod."""
    if {"runAsUser", "fsGroup"} & pod["spec"]["securityContext"].keys():
        return None
    return [{"op": "add", "path": f"/spec/securityContext/{field}", "value": ASSIGNED_ID} for field in ("runAsUser", "fsGroup")]


class Webhooks(ThreadingHTTPServer):
    """Applies to namespaces with the label `mesh` or `openshift`. Other paths keep the bodies in `received`."""

    def __init__(self, plane):
        super().__init__((ADDRESS, 8443), Handler)
        self.received = []
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(plane.pki / "apiserver.crt", plane.pki / "apiserver.key")
        self.socket = tls.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()
        hooks = [
            {
                "name": f"{label}.example.com",
                "clientConfig": {"url": f"{URL}/{label}", "caBundle": base64.b64encode((plane.pki / "ca.crt").read_bytes()).decode()},
                "namespaceSelector": {"matchLabels": {label: "true"}},
                "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"], "operations": ["CREATE"]}],
                "admissionReviewVersions": ["v1"],
                "sideEffects": "None",
            }
            for label in ("mesh", "openshift")
        ]
        create("admissionregistration.k8s.io/v1", "MutatingWebhookConfiguration", "policies", webhooks=hooks)


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        body, answer = json.loads(self.rfile.read(int(self.headers["Content-Length"]))), b""
        if mutate := {"/mesh": inject_sidecar, "/openshift": assign_ids}.get(self.path.split("?")[0]):
            patch = mutate(body["request"]["object"])
            response = {"uid": body.pop("request")["uid"], "allowed": patch is not None}
            if patch:
                response |= {"patchType": "JSONPatch", "patch": base64.b64encode(json.dumps(patch).encode()).decode()}
            answer = json.dumps(body | {"response": response}).encode()
        else:
            self.server.received.append(body)
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)

    def log_message(self, *_):
        pass


def allows(policies, direction, labels, peer, port):
    """Whether the network policies let a pod send to ("egress") or receive from ("ingress") a pod. Both are given by labels."""

    def selects(selector, labels):
        return selector.get("matchLabels", {}).items() <= labels.items()

    rules = [rule for it in policies if selects(it["spec"]["podSelector"], labels) for rule in it["spec"].get(direction, [])]
    peers = "to" if direction == "egress" else "from"
    return any(
        any(it["port"] == port for it in rule["ports"]) and (peers not in rule or any(selects(it["podSelector"], peer) for it in rule[peers]))
        for rule in rules
    )
