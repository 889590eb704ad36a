"""Starts nodes of rkv or of etcd on this machine, and sends requests to them. All scripts in this folder use it."""

import http.client
import json
import os
import resource
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
ETCD = Path(os.environ.get("XDG_DATA_HOME", Path.home() / ".local/share"), "rkv/bench/etcd-3.5.30")
GENERATOR = ETCD.with_name("workloads")
CLIENTS = 64
# The calls in a batch, and the clients that send batches. Together they stay below a node's limit of writes in progress.
BATCH_CALLS, BATCH_CLIENTS = 100, 32
# The CPU time of a load includes so many seconds after it.
AFTER_LOAD = 1
START_SECONDS = 600
TICKS = os.sysconf("SC_CLK_TCK")


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


def cpu_seconds(pid: int) -> float:
    """The CPU time of a process and of its children, including those that have ended."""
    try:
        ticks = Path(f"/proc/{pid}/stat").read_text(encoding="ascii").rpartition(")")[2].split()[11:15]
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text(encoding="ascii").split()
    except (FileNotFoundError, ProcessLookupError):
        # A child that has just ended.
        return 0
    return sum(map(int, ticks)) / TICKS + sum(cpu_seconds(int(child)) for child in children)


def separate_cores() -> list[int]:
    """Confines this process, and so the clients that it starts, to half of the cores. Returns the others, for the nodes."""
    cores = sorted(os.sched_getaffinity(0))
    if len(cores) < 2:
        sys.exit("nodes and clients need a core each: pass --shared-cores")
    os.sched_setaffinity(0, cores[len(cores) // 2 :])
    return cores[: len(cores) // 2]


def process_field(pid: int, file: str, name: str) -> int:
    words = Path(f"/proc/{pid}/{file}").read_text(encoding="utf-8").split()
    return int(words[words.index(f"{name}:") + 1])


def send(address: str, path: str, bodies: Iterable[object], method: str = "POST") -> Any:
    """Sends each body as JSON, or nothing for `None`. Returns the last answer."""
    answer = None
    with closing(http.client.HTTPConnection(address, timeout=START_SECONDS)) as connection:
        for body in bodies:
            connection.request(method, path, None if body is None else json.dumps(body).encode())
            response = connection.getresponse()
            if response.status != 200:
                raise http.client.HTTPException(f"{method} {path}: {response.status} {response.read()!r}")
            answer = json.load(response)
    return answer


def call(address: str, method: str, request: object) -> Any:
    """Calls etcd's JSON API, which both systems have."""
    return send(address, f"/v3/{method}", [request])


@dataclass(frozen=True)
class System:
    name: str
    program: Path
    flags: Sequence[str] = ()
    # The cores that all nodes share, if not all.
    cores: Sequence[int] = ()

    def command(self, name: str, client: str, peer: str, members: dict[str, str]) -> list[str]:
        """`members` has the addresses that the nodes advertise to each other."""
        if self.program == ETCD:
            flags = [f"--listen-client-urls=http://{client}", f"--advertise-client-urls=http://{client}"]
            flags += [f"--listen-peer-urls=http://{peer}", f"--initial-advertise-peer-urls=http://{members[name]}"]
            flags += ["--initial-cluster=" + ",".join(f"{member}=http://{address}" for member, address in members.items())]
            # At the default level, etcd spends time on logging each slow request.
            flags += ["--log-level=error"]
        else:
            flags = [f"--server-addr={client}", f"--raft-addr={peer}", f"--raft-advertise-addr={members[name]}"]
            flags += ["--initial-cluster=" + ",".join(f"{member}={address}" for member, address in members.items())]
        pinned = ["taskset", "--cpu-list", ",".join(map(str, self.cores))] if self.cores else []
        return [*pinned, str(self.program), f"--name={name}", *flags, *self.flags]


def rkv_in(programs: str | Path, *flags: str) -> System:
    return System("rkv", Path(programs, "rkvd").resolve(), flags)


class Node:
    def __init__(self, command: list[str], client: str, log: Path) -> None:
        self.command, self.client, self.log = command, client, log
        self.start()

    def start(self, wrapper: Sequence[str] = ()) -> None:
        with self.log.open("ab") as log:
            self.process = subprocess.Popen([*wrapper, *self.command], stdout=log, stderr=log)

    def stop(self, gracefully: bool = False) -> None:
        (self.process.terminate if gracefully else self.process.kill)()
        self.process.wait()

    def wait_for_writes(self) -> None:
        self.wait_for("/v3/kv/put", {"key": "AA=="})

    def wait_for(self, path: str, request: object) -> None:
        """Repeats a request until it succeeds."""
        deadline = time.monotonic() + START_SECONDS
        while True:
            try:
                send(self.client, path, [request])
                return
            except (OSError, http.client.HTTPException):
                if time.monotonic() > deadline or self.process.poll() is not None:
                    raise
            time.sleep(0.1)

    def leads(self) -> bool:
        status = call(self.client, "maintenance/status", {})
        return bool(status["leader"] == status["header"]["member_id"])


@dataclass
class Cluster:
    system: System
    folder: Path
    # The first node led at the start.
    nodes: list[Node]
    # The names of the nodes, with the addresses that they advertise to each other.
    members: dict[str, str]
    # Further variables for `rkv`.
    variables: dict[str, str] = field(default_factory=dict)

    @property
    def address(self) -> str:
        return self.nodes[0].client

    @property
    def socket_address(self) -> tuple[str, int]:
        host, port = self.address.split(":")
        return host, int(port)

    @property
    def pids(self) -> list[int]:
        return [node.process.pid for node in self.nodes]

    @property
    def environment(self) -> dict[str, str]:
        return dict(os.environ) | {"RKV_ENDPOINTS": self.address} | self.variables

    @property
    def rkv_program(self) -> Path:
        return self.system.program.with_name("rkv")

    def rkv(self, *arguments: str | Path) -> str:
        return subprocess.check_output([self.rkv_program, *arguments], env=self.environment, text=True)

    def upload(self, source: str) -> str:
        """Builds a module of this repository, and returns its id once all nodes have compiled it."""
        module, deadline = self.rkv("module", "upload", ROOT / source).strip(), time.monotonic() + START_SECONDS
        while not all(module in node["ready"] for node in send(self.address, "/machines/main", [None], "GET")["nodes"]):
            if time.monotonic() > deadline:
                raise TimeoutError(f"the nodes have not compiled {source}")
            time.sleep(0.2)
        return module

    def cpu_seconds(self) -> float:
        return sum(map(cpu_seconds, self.pids))

    def written_bytes(self) -> int:
        """Of the whole disk if possible: for a process, Linux counts each changed page of its cache, which can have 2 MiB."""
        disk = self.folder.stat().st_dev
        counters = Path(f"/sys/dev/block/{os.major(disk)}:{os.minor(disk)}/stat")
        if counters.exists():
            return 512 * int(counters.read_text(encoding="ascii").split()[6])
        return sum(process_field(pid, "io", "write_bytes") for pid in self.pids)

    def resident_mib(self) -> float:
        """Of the first node."""
        return process_field(self.pids[0], "status", "VmRSS") / 1024

    def take_peak_mib(self) -> float:
        """The highest resident memory of a node since the previous call."""
        peak = max(process_field(pid, "status", "VmHWM") for pid in self.pids) / 1024
        for pid in self.pids:
            Path(f"/proc/{pid}/clear_refs").write_text("5", encoding="ascii")
        return peak

    def term(self) -> int:
        return max(int(call(node.client, "maintenance/status", {})["raftTerm"]) for node in self.nodes)

    @contextmanager
    def joining(self) -> Iterator[Node]:
        """Yields a further node, which has only just started."""
        name = f"node{len(self.members) + 1}"
        client, peer = (f"127.0.0.1:{port}" for port in free_ports(2))
        command = self.system.command(name, client, peer, self.members | {name: peer})
        node = Node([*command, "--initial-cluster-state=existing", f"--data-dir={self.folder / name}"], client, self.folder / f"{name}.log")
        try:
            yield node
        finally:
            node.stop()


@contextmanager
def running(system: System, size: int = 3, delay_ms: float = 0) -> Iterator[Cluster]:
    """Yields nodes that accept writes. `delay_ms` is the round trip between them. An error gets the ends of the logs."""
    addresses = [f"127.0.0.1:{port}" for port in free_ports(3 * size)]
    clients, peers = addresses[:size], addresses[size : 2 * size]
    advertised = addresses[2 * size :] if delay_ms else peers
    members = {f"node{number}": address for number, address in enumerate(advertised, 1)}
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="rkv-bench-")))
        # The files of the previous system must not be written during this turn.
        os.sync()
        if delay_ms:
            routes = map("=".join, zip(advertised, peers, strict=True))
            stack.enter_context(generator(f"--round-trip={delay_ms}ms", "proxy", *routes))
        nodes = []
        for name, client, peer in zip(members, clients, peers, strict=True):
            command = [*system.command(name, client, peer, members), f"--data-dir={folder / name}"]
            nodes.append(Node(command, client, folder / f"{name}.log"))
            stack.callback(nodes[-1].stop)
        try:
            for node in nodes:
                node.wait_for_writes()
            yield Cluster(system, folder, sorted(nodes, key=Node.leads, reverse=True), members)
        except Exception as error:
            logs = (f"{node.log.name}:\n{node.log.read_text(errors='replace')[-1500:]}" for node in nodes)
            raise RuntimeError("\n".join([f"{system.name}: {error}", *logs])) from error


def build_generator() -> None:
    GENERATOR.parent.mkdir(parents=True, exist_ok=True)
    environment = os.environ | {"GO111MODULE": "off", "GOPATH": "/usr/share/gocode"}
    subprocess.run(["go", "build", "-o", GENERATOR], cwd=Path(__file__).with_name("workloads"), env=environment, check=True)


@contextmanager
def generator(*arguments: str) -> Iterator[subprocess.Popen[str]]:
    """Yields the program in the folder `workloads` once it is ready."""
    with subprocess.Popen([GENERATOR, *arguments], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            if process.stdout is None or process.stdout.readline() != "ready\n":
                raise RuntimeError("the load generator has failed")
            yield process
        finally:
            process.kill()


def result_of(load: subprocess.Popen[str]) -> dict[str, float]:
    """Lets a generator run its workload."""
    output = load.communicate("\n")[0]
    if load.returncode != 0:
        raise RuntimeError("the workload has failed")
    figures: dict[str, float] = json.loads(output)
    return figures


def read_arguments(usage: str | None) -> tuple[str, int, int]:
    """FOLDER, ROUNDS and SECONDS of the command line."""
    if not 2 <= len(sys.argv) <= 4 or not all(it.isdigit() for it in sys.argv[2:]):
        sys.exit((usage or "").strip())
    rounds, seconds = (*map(int, sys.argv[2:]), *[3, 5][len(sys.argv) - 2 :])
    return sys.argv[1], rounds, seconds


def raise_file_limit() -> None:
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
