"""Real nodes on loopback, for the tests of the console."""

import base64
import json
import os
import random
import shutil
import socket
import ssl
import subprocess
import time
import urllib.error
import urllib.request
from pathlib import Path

BUILT = Path(os.environ.get("CARGO_TARGET_DIR") or Path(__file__).parents[2] / "target").resolve() / "debug"
RKVD = Path(os.environ.get("RKVD") or BUILT / "rkvd")
PATIENCE = 60
TAKEN = set()


def until(what, condition):
    """Returns the first true result."""
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        assert time.monotonic() < deadline, f"never happened: {what}"
        time.sleep(0.05)
    return result


def free_port(host):
    """The system may offer a port again until a node listens on it."""
    for _ in range(100):
        with socket.socket() as listener:
            listener.bind((host, 0))
            address = listener.getsockname()
        if address not in TAKEN:
            TAKEN.add(address)
            return address[1]
    raise AssertionError(f"no free port on {host}")


def module(package):
    return BUILT / "prepared" / f"{package}.wasm"


def encoded(data):
    return base64.b64encode(data if isinstance(data, bytes) else data.encode()).decode()


class Proxy:
    """nginx with a node below /rkv, as in the manual, and below /wrong without the header Host."""

    def __init__(self, folder, address, node):
        assert shutil.which("nginx"), "nginx is missing: hack/setup.sh --nginx"
        folder.mkdir()
        kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
        folders = "".join(f"{kind}_temp_path {folder}/{kind};" for kind in kinds)
        (folder / "nginx.conf").write_text(
            f"""daemon off; master_process off; pid {folder}/pid; error_log {folder}/log; events {{}}
            http {{ access_log off; {folders} server {{ listen {address};
                location /rkv/ {{ proxy_pass {node}/; proxy_set_header Host $http_host; client_max_body_size 32m; }}
                location /wrong/ {{ proxy_pass {node}/; }}
            }} }}"""
        )
        self.origin = f"http://{address}"
        self.url = f"{self.origin}/rkv"
        self.process = subprocess.Popen(["nginx", "-p", folder, "-c", folder / "nginx.conf"])
        try:
            until("nginx listens", (folder / "pid").exists)
        except BaseException:
            self.stop()
            raise

    def stop(self):
        self.process.kill()
        self.process.wait()


class Cluster:
    def __init__(self, folder, size=3, secure=False, host=None, through=None):
        """`through` is the option of pytest: None, "tls" or "proxy"."""
        self.folder, self.secure, self.through = folder, secure or through == "tls", through
        # Whether the cluster has users that the test does not know of.
        self.needs_sign_in = through == "tls"
        # An address of its own, so that no other test takes its ports.
        self.host = host or f"127.{random.randint(2, 250)}.{random.randint(1, 250)}.{random.randint(1, 250)}"
        self.processes, self.addresses, self.arguments, self.proxies = {}, {}, {}, {}
        self.token = None
        try:
            for _ in range(3 if through == "tls" else size):
                self.add()
            if through == "tls":
                self.shell("rkv user passwd root", RKV_NEW_PASSWORD="secret")
                self.token = self.rkv("token", "add", "root", "tests").strip()
        except BaseException:
            self.stop()
            raise

    def add(self, join=None):
        node = len(self.addresses) + 1
        self.addresses[node] = f"{self.host}:{free_port(self.host)}"
        data = self.folder / f"node-{node}"
        (data / "cache").mkdir(parents=True)
        for compiled in (BUILT / "prepared/compiled").iterdir():
            (data / "cache" / compiled.name).symlink_to(compiled)
        flags = {"id": node, "data-dir": data, "server-addr": self.addresses[node]}
        flags["raft-addr"] = f"{self.host}:{free_port(self.host)}"
        if node > 1:
            flags["join"] = join or (self.rkv("node", "invite").strip() if self.secure else self.addresses[1])
        self.arguments[node] = [f"--{name}={value}" for name, value in flags.items()] + ["--secure"] * self.secure
        self.start(node)
        self.wait_ready(node)
        if self.through == "proxy":
            self.add_proxy(node)
        return node

    def add_proxy(self, node):
        address = f"{self.host}:{free_port(self.host)}"
        self.proxies[node] = Proxy(self.folder / f"proxy-{node}", address, self.endpoint(node))
        return self.proxies[node]

    def start(self, node):
        with open(self.folder / f"node-{node}.log", "a") as log:
            self.processes[node] = subprocess.Popen([RKVD, *self.arguments[node]], stdout=log, stderr=log)

    def wait_ready(self, node):
        until(f"node {node} is ready", lambda: self.send("GET", "/readyz", node=node)[0] == 200)

    def kill(self, node):
        process = self.processes.pop(node)
        process.kill()
        process.wait()

    def stop(self):
        for node in list(self.processes):
            self.kill(node)
        for proxy in self.proxies.values():
            proxy.stop()

    def url(self, node):
        """For the browser."""
        return self.proxies[node].url if node in self.proxies else self.endpoint(node)

    def serving(self, page):
        return next(node for node in self.addresses if page.url.startswith(f"{self.url(node)}/"))

    def endpoint(self, node):
        return f"{'https' if self.secure else 'http'}://{self.addresses[node]}"

    def send(self, method, path, body=None, node=None):
        """The status and the body. The status is 0 if the node does not answer."""
        headers = {"Prefer": "forward"} | ({"Authorization": f"Bearer {self.token}"} if self.token else {})
        node, handlers = node or min(self.processes), [urllib.request.ProxyHandler({})]
        url = f"http://{self.addresses[node]}{path}"
        if self.secure and self.token:
            url = self.endpoint(node) + path
            trusted = ssl.create_default_context(cafile=self.folder / "node-1/client/ca.crt")
            handlers.append(urllib.request.HTTPSHandler(context=trusted))
        request = urllib.request.Request(url, body.encode() if isinstance(body, str) else body, headers, method=method)
        try:
            with urllib.request.build_opener(*handlers).open(request, timeout=PATIENCE) as answer:
                return answer.status, answer.read()
        except urllib.error.HTTPError as error:
            return error.code, error.read()
        except OSError:
            return 0, b""

    def api(self, method, path, body=None):
        status, answer = self.send(method, path, body)
        assert status in (200, 201), (method, path, status, answer)
        return json.loads(answer) if answer else None

    def call(self, machine, command, **arguments):
        return self.api("POST", f"/machines/{machine}/commands/{command}", json.dumps(arguments))

    def put(self, pairs, **more):
        puts = [
            {"put": {"key_base64": encoded(key), "value_base64": encoded(value), **more}}
            for key, value in pairs.items()
        ]
        for first in range(0, len(puts), 128):
            self.api("POST", "/txn", json.dumps({"then": puts[first : first + 128]}))

    def clear(self):
        self.api("POST", "/txn", '{"then":[{"delete":{"prefix":""}}]}')

    def item(self, key):
        done = self.api("POST", "/txn", json.dumps({"then": [{"get": {"key_base64": encoded(key)}}]}))
        return (done["results"][0]["items"] or [None])[0]

    def value(self, key):
        item = self.item(key)
        return item and (item["value"].encode() if "value" in item else base64.b64decode(item["value_base64"]))

    def leader(self):
        return until(
            "a leader", lambda: [it["id"] for it in self.api("GET", "/servers") if it["leader"] and it["reachable"]]
        )[0]

    def follower(self):
        """Or the only node."""
        return min(set(self.processes) - {self.leader()} or self.processes)

    def environment(self):
        variables = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        variables |= {"PATH": f"{RKVD.parent}:{os.environ['PATH']}", "XDG_CONFIG_HOME": str(self.folder)}
        variables["RKV_ENDPOINTS"] = ",".join(self.endpoint(node) for node in self.processes)
        if self.secure:
            files = self.folder / "node-1/client"
            variables["RKV_CACERT"] = files / "ca.crt"
            if not self.token:
                variables |= {"RKV_CERT": files / "root.crt", "RKV_KEY": files / "root.key"}
        return variables | ({"RKV_TOKEN": self.token} if self.token else {})

    def shell(self, line, **variables):
        """Runs in the cluster's folder. The line is read from a file, since an argument has a limited size."""
        script = self.folder / "line.sh"
        script.write_text(line)
        environment = self.environment() | variables
        done = subprocess.run(
            ["bash", "-eo", "pipefail", script],
            env=environment,
            cwd=self.folder,
            capture_output=True,
            stdin=subprocess.DEVNULL,
            timeout=5 * PATIENCE,
        )
        assert done.returncode == 0, (line, done.stdout, done.stderr)
        return done.stdout

    def rkv(self, *arguments):
        done = subprocess.run(
            [RKVD.with_name("rkv"), *arguments],
            env=self.environment(),
            capture_output=True,
            text=True,
            stdin=subprocess.DEVNULL,
        )
        assert done.returncode == 0, (arguments, done.stderr)
        return done.stdout

    def require_users(self):
        """Turns authentication on. The password of root is `secret`, and the test signs in by itself."""
        self.needs_sign_in = False
        if self.through == "tls":
            return
        self.rkv("user", "add", "root:secret", "--role", "root")
        self.api("PUT", "/auth?enabled=true")
        self.token = self.rkv("--user", "root:secret", "token", "add", "root", "tests").strip()
