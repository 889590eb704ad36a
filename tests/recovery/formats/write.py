#!/usr/bin/env python3
"""Lets a release write a sample for tests/recovery/formats.rs, and records what the release answers about the sample.

write.py node PROGRAMS NAME      a killed node with its backup, a service with an outbox, a kept state, and a rule
write.py cluster PROGRAMS NAME   three nodes that were killed under writers, while node 1 was behind
write.py answers PROGRAMS NAME   only NAME.json, for a sample of one node that exists already

PROGRAMS is a folder with the rkvd of the release, and for `node` also with its rkv. `node` needs libfaketime.
A sample is written once, and never changes.
"""

import contextlib
import itertools
import json
import os
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).resolve().parent
LEASE = "/leases?id=77&ttl=100000000s"
WRITERS = 4
# A kept state ends after a week of the wall clock, so the node that keeps one runs in the far future.
FUTURE = {"LD_PRELOAD": "/usr/$LIB/faketime/libfaketimeMT.so.1", "FAKETIME": "+100y", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}


def free_address():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


class Node:
    def __init__(self, running, programs, folder, number=1, *flags, variables=None):
        self.programs, self.address = programs, free_address()
        place = [f"--id={number}", f"--data-dir={folder}", f"--raft-addr={free_address()}", f"--server-addr={self.address}"]
        command = [programs / "rkvd", *place, "--tls-clients=optional", "--log=warn", *flags]
        self.process = subprocess.Popen(command, env=os.environ | (variables or {}))
        running.callback(self.kill)
        for _ in range(600):
            with contextlib.suppress(OSError):
                if number in self.get("/stats")["voters"]:
                    self.get("/keys")
                    return
            time.sleep(0.1)
        sys.exit(f"node {number} does not start")

    def kill(self):
        self.process.kill()
        self.process.wait()

    def send(self, method, path, body=None):
        request = urllib.request.Request(f"http://{self.address}{path}", body and body.encode(), method=method)
        with urllib.request.urlopen(request, timeout=60) as response:
            return response.read()

    def get(self, path):
        return json.loads(self.send("GET", path))

    def rkv(self, *arguments):
        subprocess.run([self.programs / "rkv", f"--endpoints={self.address}", *arguments], check=True)


def only(fields, found):
    return {field: found[field] for field in fields}


def answers(node, keys="/keys?values=true"):
    """For each path, the part of the answer that must not change."""
    recorded = {path: node.get(path) for path in ["/leases", "/users", "/roles", "/tokens"]}
    recorded["/fsm/modules"] = [only(["module", "size"], module) for module in node.get("/fsm/modules")]
    for path in [keys, "/keys?prefix=key-1&values=true&limit=1&revision=2"]:
        recorded[path] = only(["items"], node.get(path))
    recorded["/leases/77"] = only(["granted_ttl", "keys"], node.get("/leases/77"))
    machines = node.get("/machines")
    recorded["/machines"] = [only(["machine", "module", "quarantine"], machine) for machine in machines]
    for name in (machine["machine"] for machine in machines):
        if "rkv:tables@1" in node.get(f"/machines/{name}")["active"]["protocols"]:
            for table in json.loads(node.send("GET", f"/machines/{name}/export").splitlines()[0])["tables"]:
                path = f"/machines/{name}/tables/{table}"
                recorded[path] = only(["items"], node.get(path))
    return recorded


def write_keys(node):
    for number in range(1, 21):
        for value in ["old", f"value {number}"] if number == 1 else [f"value {number}"]:
            node.send("PUT", f"/keys/key-{number}", value)
    node.send("POST", LEASE)
    node.send("PUT", "/keys/leased?lease=77", "x")
    node.send("POST", "/roles/app")
    node.send("PUT", "/roles/app/keys?access=readwrite&prefix=app/")
    node.send("POST", "/users/ann", "a password of the sample")
    node.send("PUT", "/users/ann/roles/app")


def write_node(running, programs, folder):
    node = Node(running, programs, folder, 1, "--snapshot-entries=20", "--checkpoint-interval-ms=200", variables=FUTURE)
    write_keys(node)
    node.rkv("rule", "add", "twenty", "quota", "--prefix=key-", "--set=keys=20")
    for machine, name in [("gone", "carl"), ("post", "ann")]:
        node.rkv("machine", "add", machine, HERE / "post.ts")
        node.rkv("machine", "call", machine, "greet", json.dumps({"name": name}))
    node.rkv("machine", "rm", "gone", "--yes")
    # The removal causes snapshots. Only the log has the writes that follow them.
    time.sleep(5)
    node.rkv("machine", "call", "post", "greet", json.dumps({"name": "bob"}))
    node.send("PUT", "/keys/only-in-the-log", "x")
    node.rkv("backup", folder / "backup.rkv")
    return answers(node) | {"/rules": [only(["name", "prefix", "module", "settings"], rule) for rule in node.get("/rules")]}


def keep_writing(node, prefix, acknowledged):
    with contextlib.suppress(OSError):
        for number in itertools.count():
            item = {"key": f"{prefix}{number:06}", "value": str(number)}
            node.send("PUT", f"/keys/{item['key']}", item["value"])
            acknowledged.append(item)


def write_cluster(running, programs, folder):
    flags = ["--snapshot-entries=100", "--checkpoint-interval-ms=200"]
    behind = Node(running, programs, folder / "1", 1, *flags)
    leader, follower = (Node(running, programs, folder / str(number), number, f"--join={behind.address}", *flags) for number in [2, 3])
    behind.send("POST", "/leader?id=2")
    write_keys(leader)
    recorded = answers(leader, "/keys?values=true&prefix=key-")
    written = {f"writer-{number}/": [] for number in range(WRITERS)}
    with ThreadPoolExecutor(WRITERS) as pool:
        for prefix, acknowledged in written.items():
            pool.submit(keep_writing, leader, prefix, acknowledged)
        for node, count in [(behind, 20), (follower, 70)]:
            while min(map(len, written.values())) < count:
                time.sleep(0.01)
            node.kill()
        # The leader appends entries that no other node gets.
        time.sleep(0.2)
        leader.kill()
    for prefix, acknowledged in written.items():
        recorded[f"/keys?values=true&prefix={prefix}&limit={len(acknowledged)}"] = {"items": acknowledged}
    return recorded


def main(kind, programs, name):
    programs = Path(programs).resolve()
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        with contextlib.ExitStack() as running:
            if kind == "answers":
                subprocess.run(["tar", "-xf", next(HERE.glob(f"{name}.tar.*")), "-C", folder], check=True)
                recorded = answers(Node(running, programs, folder))
            else:
                recorded = {"node": write_node, "cluster": write_cluster}[kind](running, programs, folder)
        if kind != "answers":
            pack = ["tar", "-cJf", HERE / f"{name}.tar.xz", "--exclude=cache", "-C", folder, "."]
            subprocess.run(pack, check=True, env=os.environ | {"XZ_OPT": "-9"})
    lines = (f"  {json.dumps(path)}: {json.dumps(answer)}" for path, answer in recorded.items())
    (HERE / f"{name}.json").write_text("{\n" + ",\n".join(lines) + "\n}\n")


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    main(*sys.argv[1:])
