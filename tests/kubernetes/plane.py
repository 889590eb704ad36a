"""A control plane of Kubernetes without a kubelet, in a network namespace of its own, with the files that kubeadm writes."""

import http.client
import json
import os
import re
import shutil
import ssl
import subprocess
import sys
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path

TOOLS = Path(os.environ.get("XDG_DATA_HOME", Path.home() / ".local/share")) / "rkv"
REPOSITORY = Path(__file__).resolve().parents[2]
ADDRESS = "10.0.0.1"
TIMEOUT = 180


def run(*command, **options):
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, check=False, **options)
    if done.returncode != 0:
        raise OSError(f"{command[:4]} exited with {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout


def until(what, condition):
    deadline, seen = time.monotonic() + TIMEOUT, None
    while time.monotonic() < deadline:
        try:
            if seen := condition():
                return seen
        except (OSError, http.client.HTTPException) as error:
            seen = error
        time.sleep(0.2)
    raise SystemExit(f"waited {TIMEOUT} s until {what}; last seen: {seen}")


def isolate():
    """Runs this script again in new namespaces, because its ports and the names of its network namespaces are fixed."""
    if os.environ.get("RKV_TEST_ISOLATED") is None:
        os.environ["RKV_TEST_ISOLATED"] = "1"
        os.execvp("unshare", ["unshare", "--net", "--mount", sys.executable, "-B", *sys.argv])
    run("mount", "--mkdir", "--types=tmpfs", "tmpfs", "/run/netns")
    run("ip", "link", "set", "lo", "up")
    run("ip", "address", "add", f"{ADDRESS}/32", "dev", "lo")
    os.environ["PATH"] = f"{TOOLS}/kubernetes/bin:{os.environ['PATH']}"


@contextmanager
def control_plane():
    """Keeps the folder with all logs if the test fails."""
    plane = Plane(Path(tempfile.mkdtemp(prefix="rkv-kubernetes-")))
    print(f"the logs are in {plane.folder}", flush=True)
    try:
        yield plane
    finally:
        for name in list(plane.processes):
            plane.stop(name)
    shutil.rmtree(plane.folder)


class Plane:
    def __init__(self, folder):
        self.folder, self.processes, self.connection = folder, {}, None
        self.pki, self.data = folder / "pki", folder / "data"
        for phase in ["certs all", f"kubeconfig super-admin --kubeconfig-dir {folder}"]:
            self.kubeadm(phase, "1.34.0")
        os.environ["KUBECONFIG"] = str(folder / "super-admin.conf")
        for home in ["HELM_CACHE_HOME", "HELM_CONFIG_HOME", "KUBECACHEDIR"]:
            os.environ[home] = str(folder / "cache")

    def kubeadm(self, phase, version):
        api = {"apiVersion": "kubeadm.k8s.io/v1beta4"}
        node = {"name": "cp1", "criSocket": f"unix://{self.folder}/none"}
        init = api | {"kind": "InitConfiguration", "localAPIEndpoint": {"advertiseAddress": ADDRESS}, "nodeRegistration": node}
        cluster = api | {"kind": "ClusterConfiguration", "kubernetesVersion": version, "certificatesDir": str(self.pki)}
        cluster["etcd"] = {"local": {"dataDir": str(self.data)}}
        config = self.folder / "kubeadm.yaml"
        config.write_text(f"{json.dumps(init)}\n---\n{json.dumps(cluster)}\n")
        environment = os.environ | {"KUBEADM_INIT_DRYRUN_DIR": str(self.folder / "dry-run")}
        return run("kubeadm", "init", "phase", *phase.split(), "--config", config, env=environment)

    def start(self, name, *command):
        with open(self.folder / f"{name}.log", "a") as log:
            self.processes[name] = subprocess.Popen([str(word) for word in command], stdout=log, stderr=log)

    def stop(self, name):
        process = self.processes.pop(name)
        process.kill()
        process.wait()

    def start_store(self, *command, version="1.34.0"):
        """Starts a program with the flags of kubeadm's manifest for etcd."""
        flags = re.findall(r"- (--\S+)", self.kubeadm("etcd local --dry-run", version))
        self.start("store", *command, *flags)
        until("the store is ready", lambda: run("curl", "-sf", "--noproxy", "*", "http://127.0.0.1:2381/readyz"))

    def etcdctl(self, *arguments):
        tls = {"cacert": "ca.crt", "cert": "healthcheck-client.crt", "key": "healthcheck-client.key"}
        flags = [f"--{flag}={self.pki}/etcd/{file}" for flag, file in tls.items()]
        return run("etcdctl", "--endpoints=https://127.0.0.1:2379", *flags, *arguments, env=os.environ | {"ETCDCTL_API": "3"})

    def start_api_server(self):
        files = {
            "etcd-cafile": "etcd/ca.crt",
            "etcd-certfile": "apiserver-etcd-client.crt",
            "etcd-keyfile": "apiserver-etcd-client.key",
            "client-ca-file": "ca.crt",
            "tls-cert-file": "apiserver.crt",
            "tls-private-key-file": "apiserver.key",
            "service-account-key-file": "sa.pub",
            "service-account-signing-key-file": "sa.key",
        }
        flags = [f"--{flag}={self.pki}/{file}" for flag, file in files.items()]
        flags += ["--etcd-servers=https://127.0.0.1:2379", f"--advertise-address={ADDRESS}"]
        flags += ["--service-account-issuer=https://kubernetes.default.svc", "--service-cluster-ip-range=10.96.0.0/12"]
        self.start("api-server", "kube-apiserver", *flags)
        self.connection = None
        until("the API server is ready", lambda: run("kubectl", "get", "--raw", "/readyz"))

    def start_controllers(self, controllers):
        flags = [f"--kubeconfig={os.environ['KUBECONFIG']}", "--leader-elect=false", "--secure-port=0"]
        self.start("controllers", "kube-controller-manager", *flags, f"--controllers={controllers}")

    def start_scheduler(self):
        self.start("scheduler", "kube-scheduler", f"--kubeconfig={os.environ['KUBECONFIG']}", "--leader-elect=false", "--secure-port=0")

    def call(self, method, path, body=None):
        if self.connection is None:
            tls = ssl.create_default_context(cafile=self.pki / "ca.crt")
            tls.load_cert_chain(self.pki / "apiserver-kubelet-client.crt", self.pki / "apiserver-kubelet-client.key")
            self.connection = http.client.HTTPSConnection(ADDRESS, 6443, context=tls, timeout=TIMEOUT)
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        self.connection.request(method, path, body and json.dumps(body), {"Content-Type": kind})
        answer = self.connection.getresponse()
        document = json.load(answer)
        if answer.status >= 300:
            raise OSError(f"{method} {path}: {document}")
        return document


def get(*arguments):
    return json.loads(run("kubectl", "get", "--output=json", *arguments))
