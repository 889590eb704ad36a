"""Starts three nodes of etcd or of rkv on this machine, with equal settings."""

import argparse
import http.client
import os
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from from_etcd import ETCD, call
from secure import cpu_seconds, free_ports

QUOTA_BYTES = 8 << 30
START_SECONDS = 120
GENERATOR = ETCD.with_name("workloads")


@dataclass(frozen=True)
class System:
    name: str
    program: Path
    flags: Sequence[str] = ()

    def command(self, name: str, client: str, peer: str, members: dict[str, str]) -> list[str]:
        """`members` has the addresses that the nodes advertise to each other."""
        if self.program == ETCD:
            flags = [f"--listen-client-urls=http://{client}", f"--advertise-client-urls=http://{client}"]
            flags += [f"--listen-peer-urls=http://{peer}", f"--initial-advertise-peer-urls=http://{members[name]}"]
            flags += ["--initial-cluster=" + ",".join(f"{member}=http://{address}" for member, address in members.items())]
            # At the default level, etcd spends time on logging each slow request.
            flags += [f"--quota-backend-bytes={QUOTA_BYTES}", "--log-level=error"]
        else:
            flags = [f"--server-addr={client}", f"--raft-addr={peer}", f"--raft-advertise-addr={members[name]}"]
            flags += ["--initial-cluster=" + ",".join(f"{member}={address}" for member, address in members.items())]
        return [str(self.program), f"--name={name}", *flags, *self.flags]


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("rkvd", nargs="*", type=Path, help="the programs to measure")
    parser.add_argument("--without-etcd", action="store_true", help="compare with the first rkvd instead")
    parser.add_argument("--flag", action="append", default=[], help="for rkvd, as in --flag=--heartbeat-ms=200; can be repeated")
    parser.add_argument("--etcd-flag", action="append", default=[], help="the same for etcd")
    parser.add_argument("--rounds", type=positive, default=3, help="the results are their medians (default: 3)")


def positive(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def chosen(options: argparse.Namespace) -> list[System]:
    """The systems to measure. The first is the reference for the others."""
    systems = [] if options.without_etcd else [System("etcd", ETCD, options.etcd_flag)]
    for number, program in enumerate(options.rkvd, 1):
        systems.append(System("rkv" if len(options.rkvd) == 1 else f"rkv{number}", program.resolve(), options.flag))
    if not systems:
        raise SystemExit("name at least one rkvd")
    for system in systems:
        if not system.program.is_file():
            raise SystemExit(f"{system.program} is missing: build rkvd, and run hack/setup.sh --bench")
        print(f"{system.name}: {system.program}", *system.flags)
    return systems


def turns(systems: list[System], rounds: int) -> Iterator[System]:
    """The order alternates, so that a host that becomes slower or faster favours no system."""
    for number in range(rounds):
        yield from reversed(systems) if number % 2 else systems


def build_generator() -> None:
    environment = os.environ | {"GO111MODULE": "off", "GOPATH": "/usr/share/gocode"}
    subprocess.run(["go", "build", "-o", GENERATOR], cwd=Path(__file__).with_name("workloads"), env=environment, check=True)


@dataclass(frozen=True)
class Nodes:
    folder: Path
    clients: list[str]
    pids: list[int]

    def cpu_seconds(self) -> float:
        return sum(map(cpu_seconds, self.pids))

    def written_bytes(self) -> int:
        """Of the whole disk if possible: for a process, Linux counts each changed page of its cache, which can have 2 MiB."""
        disk = self.folder.stat().st_dev
        counters = Path(f"/sys/dev/block/{os.major(disk)}:{os.minor(disk)}/stat")
        if counters.exists():
            return 512 * int(counters.read_text(encoding="ascii").split()[6])
        return sum(self._field("io", "write_bytes:"))

    def take_peak_mib(self) -> float:
        """The highest resident memory of a node since the previous call."""
        peak = max(self._field("status", "VmHWM:")) / 1024
        for pid in self.pids:
            Path(f"/proc/{pid}/clear_refs").write_text("5", encoding="ascii")
        return peak

    def term(self) -> int:
        return max(int(call(f"http://{client}", "maintenance/status", {})["raftTerm"]) for client in self.clients)

    def _field(self, file: str, name: str) -> Iterator[int]:
        for pid in self.pids:
            words = Path(f"/proc/{pid}/{file}").read_text(encoding="utf-8").split()
            yield int(words[words.index(name) + 1])


def accepts_writes(client: str) -> bool:
    try:
        call(f"http://{client}", "kv/put", {"key": "AA=="})
    except (OSError, http.client.HTTPException):
        return False
    return True


@contextmanager
def running(system: System, delay_ms: float = 0) -> Iterator[Nodes]:
    """Yields nodes that accept writes. `delay_ms` is the round trip between them. An error gets the ends of the logs."""
    addresses = [f"127.0.0.1:{port}" for port in free_ports(9)]
    clients, peers = addresses[:3], addresses[3:6]
    advertised = addresses[6:] if delay_ms else peers
    members = {f"node{number}": address for number, address in enumerate(advertised, 1)}
    # Like etcd, rkv keeps all history. These are variables so that --flag can override them.
    environment = {"RKV_QUOTA_BYTES": str(QUOTA_BYTES), "RKV_KEEP_HISTORY": "all"} | dict(os.environ)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="rkv-bench-")))
        # The files of the previous system must not be written during this turn.
        os.sync()
        if delay_ms:
            routes = map("=".join, zip(advertised, peers, strict=True))
            stack.enter_context(generator(f"--round-trip={delay_ms}ms", "proxy", *routes))
        processes = []
        for name, client, peer in zip(members, clients, peers, strict=True):
            command = [*system.command(name, client, peer, members), f"--data-dir={folder / name}"]
            log = stack.enter_context((folder / f"{name}.log").open("wb"))
            processes.append(stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log, env=environment)))
            stack.callback(processes[-1].kill)
        try:
            deadline = time.monotonic() + START_SECONDS
            while not all(map(accepts_writes, clients)):
                if time.monotonic() > deadline or any(process.poll() is not None for process in processes):
                    raise RuntimeError(f"{system.name} has not started")
                time.sleep(0.1)
            yield Nodes(folder, clients, [process.pid for process in processes])
        except Exception as error:
            logs = (f"{file.name}:\n{file.read_text(errors='replace')[-1500:]}" for file in sorted(folder.glob("*.log")))
            raise RuntimeError("\n".join([f"{system.name}: {error}", *logs])) from error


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
