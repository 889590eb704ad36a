"""Counts the system calls and context switches of running processes. Unlike strace, perf does not change their timing."""

import subprocess
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field

EVENTS = {"raw_syscalls:sys_enter": "system calls", "context-switches": "context switches"}


@dataclass
class Counters:
    pids: list[int]
    # Of all threads of these processes.
    totals: dict[str, int] = field(default_factory=dict)


@contextmanager
def counting(groups: Iterable[Counters]) -> Iterator[None]:
    """Sets the totals of each group to the counts of this block."""
    with ExitStack() as stack:
        for counters in groups:
            stack.enter_context(counting_one(counters))
        yield


@contextmanager
def counting_one(counters: Counters) -> Iterator[None]:
    command = ["perf", "stat", "--field-separator=;", f"--event={','.join(EVENTS)}", f"--pid={','.join(map(str, counters.pids))}"]
    # perf counts while this command runs, which is until its input is closed.
    command += ["--", "sh", "-c", "echo ready && cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        if process.stdout is None or process.stdout.readline() != "ready\n":
            raise RuntimeError(f"perf cannot count: run as root, or choose other cases with --only\n{process.communicate()[1]}")
        yield
        report = process.communicate()[1]
    rows = (line.split(";") for line in report.splitlines())
    counters.totals = {EVENTS[row[2]]: int(row[0]) for row in rows if row[0].isdigit() and row[2] in EVENTS}
    if len(counters.totals) < len(EVENTS):
        raise RuntimeError(f"perf has not counted all events: run as root, or choose other cases with --only\n{report}")
