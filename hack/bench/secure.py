#!/usr/bin/env python3
"""Measures what TLS and users cost: three nodes with and without them, and 64 clients.

Usage: hack/bench/secure.py FOLDER [ROUNDS] [SECONDS]
FOLDER has release builds of rkvd and rkv, for example target/release. The clusters take turns. Prints the medians of the
requests per second, and of the CPU time of all nodes for a request.
"""

import json
import os
import re
import socket
import statistics
import subprocess
import sys
import tempfile
import time

CLIENTS = 64
TICKS = os.sysconf("SC_CLK_TCK")


def free_ports(count: int) -> list[int]:
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [each.getsockname()[1] for each in sockets]
    for each in sockets:
        each.close()
    return ports


def cpu_seconds(pid: int) -> float:
    """The CPU time of a process and of its children, including those that have ended."""
    try:
        with open(f"/proc/{pid}/stat", encoding="ascii") as file:
            ticks = file.read().rpartition(")")[2].split()[11:15]
        with open(f"/proc/{pid}/task/{pid}/children", encoding="ascii") as file:
            children = file.read().split()
    except (FileNotFoundError, ProcessLookupError):
        # A child that has just ended.
        return 0
    return sum(map(int, ticks)) / TICKS + sum(cpu_seconds(int(child)) for child in children)


class Cluster:
    """Up to three nodes on this machine."""

    def __init__(self, programs: str, folder: str, is_secure: bool, nodes: int = 3) -> None:
        self.programs, self.folder = programs, folder
        self.nodes: list[subprocess.Popen[bytes]] = []
        self.clients, self.peers = free_ports(3), free_ports(3)
        files = f"{folder}/0/client"
        scheme = "https://" if is_secure else ""
        self.certified = {
            "RKV_ENDPOINTS": f"{scheme}127.0.0.1:{self.clients[0]}",
        }
        if is_secure:
            self.certified |= {
                "RKV_CACERT": f"{files}/ca.crt",
                "RKV_CERT": f"{files}/root.crt",
                "RKV_KEY": f"{files}/root.key",
            }
        for number in range(nodes):
            flags = ["--secure"] if is_secure else []
            if number > 0:
                first = f"127.0.0.1:{self.clients[0]}"
                flags += ["--join", self.rkv("node", "invite").strip() if is_secure else first]
            self.start(number, flags)

    def start(self, number: int, flags: list[str]) -> None:
        command = [f"{self.programs}/rkvd", "--id", str(number + 1), "--data-dir", f"{self.folder}/{number}"]
        command += ["--raft-addr", f"127.0.0.1:{self.peers[number]}"]
        command += ["--server-addr", f"127.0.0.1:{self.clients[number]}", *flags]
        with open(f"{self.folder}/{number}.log", "wb") as log:
            self.nodes.append(subprocess.Popen(command, stdout=log, stderr=log))
        health = [f"{self.programs}/rkvd", "health", "--server-addr", f"127.0.0.1:{self.clients[number]}"]
        while subprocess.run(health, capture_output=True, check=False).returncode != 0:
            time.sleep(0.2)

    def rkv(self, *arguments: str, environment: dict[str, str] | None = None) -> str:
        environment = self.certified if environment is None else environment
        return subprocess.check_output([f"{self.programs}/rkv", *arguments], env=environment, text=True)

    def cpu_seconds(self) -> float:
        return sum(cpu_seconds(node.pid) for node in self.nodes)

    def measure(self, environment: dict[str, str], seconds: int, flags: list[str]) -> tuple[float, float]:
        """Requests per second, and microseconds of CPU time for each."""
        before = self.cpu_seconds()
        arguments = ["-o", "json", "bench", "--clients", str(CLIENTS), "--time", f"{seconds}s", *flags]
        result = json.loads(self.rkv(*arguments, environment=environment))
        return result["per_second"], (self.cpu_seconds() - before) / result["requests"] * 1e6

    def stop(self) -> None:
        for node in self.nodes:
            node.kill()
            node.wait()


def main() -> None:
    if len(sys.argv) < 2 or not re.fullmatch(r"\d+ \d+", " ".join([*sys.argv[2:], "5", "4"][:2])):
        sys.exit((__doc__ or "").strip())
    programs = sys.argv[1]
    rounds, seconds = (int(number) for number in [*sys.argv[2:], "5", "4"][:2])
    with tempfile.TemporaryDirectory(prefix="rkv-secure-") as folder:
        clusters = []
        try:
            for name in ["plain", "secure"]:
                os.mkdir(f"{folder}/{name}")
                clusters.append(Cluster(programs, f"{folder}/{name}", name == "secure"))
            plain, secure = clusters
            token = json.loads(secure.rkv("-o", "json", "token", "add", "root", "bench"))["token"]
            by_token = {name: secure.certified[name] for name in ["RKV_ENDPOINTS", "RKV_CACERT"]}
            ways = [
                ("plain", plain, plain.certified),
                ("TLS, certificate", secure, secure.certified),
                ("TLS, token", secure, by_token | {"RKV_TOKEN": token}),
            ]
            for kind, flags in [("writes", []), ("reads", ["--reads"])]:
                figures: dict[str, list[tuple[float, float]]] = {name: [] for name, *_ in ways}
                for _ in range(rounds):
                    for name, cluster, environment in ways:
                        figures[name].append(cluster.measure(environment, seconds, flags))
                for name, measured in figures.items():
                    rate, cpu = (statistics.median(column) for column in zip(*measured, strict=True))
                    print(f"{kind:<8} {name:<18} {rate:8.0f} a second {cpu:6.0f} us of CPU time", flush=True)
        finally:
            for cluster in clusters:
                cluster.stop()


if __name__ == "__main__":
    main()
