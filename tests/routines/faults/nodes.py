"""A process of `rkvd`, and requests to its own HTTP API."""

import http.client
import json
import socket
import subprocess

from hosts import until
from systems import BUILT, ENVIRONMENT, TIMEOUT, Refused


class Node:
    def __init__(self, number, data, address):
        self.number, self.data, self.address, self.process = number, data, address, None

    def __repr__(self):
        return f"node {self.number}"

    def new_socket(self):
        return socket.socket()

    def send(self, method, path, body=None, timeout=TIMEOUT):
        """Returns the status and the body. Each request has its own connection."""
        connection = http.client.HTTPConnection(*self.address)
        connection.sock = self.new_socket()
        try:
            connection.sock.settimeout(timeout)
            connection.sock.connect(self.address)
            connection.request(method, path, body, {"Prefer": "forward"})
            answer = connection.getresponse()
            return answer.status, answer.read().decode()
        finally:
            connection.close()

    def request(self, method, path, body=None, timeout=TIMEOUT):
        status, text = self.send(method, path, body, timeout)
        if status not in (200, 201):
            raise Refused(f"{self} answers {method} {path} with {status} {text}")
        return text

    def stats(self):
        return json.loads(self.request("GET", "/stats"))

    def spawn(self, command, log):
        if not self.data.exists():
            # Precompiled modules save seconds at each first start.
            self.data.mkdir(mode=0o700)
            (self.data / "cache").mkdir()
            for compiled in (BUILT / "prepared/compiled").glob("*"):
                (self.data / "cache" / compiled.name).symlink_to(compiled)
        command = [
            *command,
            f"--id={self.number}",
            f"--data-dir={self.data}",
            "--server-addr={}:{}".format(*self.address),
        ]
        # With one worker, a single task that waits for a frozen disk would stop the node.
        environment = ENVIRONMENT | {"TOKIO_WORKER_THREADS": "1"}
        self.process = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def has_exited(self):
        return self.process.poll() is not None

    def assert_running(self):
        assert not self.has_exited(), f"{self} has exited with {self.process.returncode}"

    def wait_ready(self):
        def is_ready():
            self.assert_running()
            return self.request("GET", "/readyz") is not None

        until(f"{self} is ready", is_ready)

    def stop(self):
        self.process.terminate()
        return self.process.wait(TIMEOUT)

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def assert_has(self, acknowledged):
        """A linearizable read of all keys finds these values."""
        stored, page = {}, {"more": True}
        while page["more"]:
            path = "/keys?values=true" + (f"&after={max(stored)}" if stored else "")
            page = json.loads(until(f"{self} lists its keys", lambda path=path: self.request("GET", path)))
            stored |= {item["key"]: item["value"] for item in page["items"]}
        lost = [key for key, value in acknowledged.items() if stored.get(key) != value]
        assert not lost, f"{self} has lost {len(lost)} of {len(acknowledged)} acknowledged writes, first {lost[0]}"
