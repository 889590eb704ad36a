"""One write or sync of a node fails with EIO. The node must stop or repeat it safely, and lose no acknowledged write.

A run without a fault lists the calls of the workload. Then the workload runs again for each chosen call.
These are all syncs and a sample of the writes, or with EIO_EVERY_WRITE=1 all writes.
"""

import fnmatch
import itertools
import os
import re
import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest
import shim
from hosts import FAILURES, free_ports, until
from nodes import Node
from systems import RKVD, run

# Patterns of the shim. The path of a folder ends with a slash.
FILES = {"log": "log.wal*", "database": "node.redb*", "maps": "maps/?*", "snapshots": "snapshots/?*", "folders": "*/"}
CASES = [(files, call) for files in FILES for call in ("sync", "write") if (files, call) != ("folders", "write")]
# Each snapshot flushes the map, and purges the log.
FREQUENT_SNAPSHOTS = ["--snapshot-entries=8", "--keep-entries=2"]
WRITES = 10
# Several pages, so that the next write does not repair a dropped one by chance.
VALUE_BYTES = 10_000


class Trial:
    """A cluster of one node, so that no other node can supply a lost write."""

    def __init__(self, folder, library, number, failure=None):
        self.folder, self.acknowledged = folder / f"trial-{number}", {}
        self.folder.mkdir()
        self.journal, self.link, self.log = (self.folder / name for name in ("journal", "failed-file", "node.log"))
        # An address of its own, so that no other trial takes its ports.
        address = f"127.251.{number // 250}.{1 + number % 250}"
        port, peer_port = free_ports(address, 2)
        self.node = Node(1, self.folder / "data", (address, port))
        self.command = [RKVD, f"--raft-addr={address}:{peer_port}", *FREQUENT_SNAPSHOTS]
        self.shim = ["env", f"LD_PRELOAD={library}", f"SHIM_DATA={self.node.data}", f"SHIM_JOURNAL={self.journal}"]
        self.shim.append(f"SHIM_LINK={self.link}")
        self.failure, self.keys = failure, (f"key-{number:03}" for number in itertools.count())
        self.journal.touch()
        self.was_told_to_stop = False

    def start(self, prefix=()):
        with open(self.log, "w") as log:
            self.node.spawn([*prefix, *self.command], log)

    def calls(self):
        return shim.read_journal(self.journal)

    def has_failed(self):
        return any(call.failed for call in self.calls())

    def start_with_shim(self):
        """The calls of earlier processes count towards the one that fails."""
        if not self.failure:
            return self.start(self.shim)
        files, call, number = self.failure
        number -= len(positions(self.calls(), files, call))
        return self.start([*self.shim, f"SHIM_FAIL={call} {number} {FILES[files]}"])

    def put(self):
        key = next(self.keys)
        self.node.request("PUT", f"/keys/{key}", key.ljust(VALUE_BYTES, "."))
        self.acknowledged[key] = key.ljust(VALUE_BYTES, ".")
        return True

    def snapshots(self):
        return {path.name for path in (self.node.data / "snapshots").glob("*") if path.suffix != ".tmp"}

    def until_exit_or(self, what, condition):
        until(f"the node exits, or {what}", lambda: self.node.has_exited() or condition())

    def work(self):
        """Writes before and after a snapshot, unless the node exits."""
        self.until_exit_or("is ready", lambda: self.node.request("GET", "/readyz") is not None)
        earlier = self.snapshots()
        for _ in range(WRITES):
            self.until_exit_or("acknowledges a write", self.put)
        self.until_exit_or("takes a snapshot", lambda: self.snapshots() - earlier or not self.put())
        self.until_exit_or("acknowledges a write", self.put)

    def run_workload(self, extra_round=False):
        """A first start and a restart, each with work. Ends early after the failure."""
        for _ in range(2):
            self.start_with_shim()
            self.work()
            if not self.has_failed():
                self.node.assert_running()
                self.node.stop()
                self.was_told_to_stop = self.has_failed()
            elif extra_round:
                # A node that goes on gets the chance to rely on the dropped pages, and to purge its log.
                self.work()
            if self.has_failed():
                return

    def check(self):
        """Returns what the node did about the failure."""
        outcome = "stopped" if self.node.has_exited() else "went on"
        if not self.has_failed():
            outcome = "not reached"
        elif self.was_told_to_stop and self.node.process.returncode == 0:
            # Errors while a file is closed may be discarded. The restart below shows whether that is safe.
            outcome = "ignored at shutdown"
        elif outcome == "stopped":
            assert self.node.process.returncode > 0, f"the node has exited with {self.node.process.returncode}"
            assert "Input/output error" in self.log.read_text(), "the node has exited without naming the error"
        self.node.kill()
        if self.link.exists():
            shim.evict(self.link, self.calls())
            self.link.unlink()
        if outcome == "went on":
            # A restart would hide a damaged snapshot, because the node replaces it from the log.
            run(RKVD, "verify", "--data-dir", self.node.data)
        self.log = self.folder / "restarted.log"
        self.start()
        self.node.wait_ready()
        self.node.assert_has(self.acknowledged)
        until("the node acknowledges a write", self.put)
        assert self.node.stop() == 0
        run(RKVD, "verify", "--data-dir", self.node.data)
        return outcome

    def run(self, extra_round):
        """Returns the outcome, and the description of a violation or None."""
        try:
            self.run_workload(extra_round)
            outcome = self.check()
        except (AssertionError, *FAILURES) as error:
            path = next((call.path for call in self.calls() if call.failed), None)
            log = "\n".join(self.log.read_text().splitlines()[-3:])
            return "violated", f"{self.failure} of {path} in {self.folder}: {error}\n{log}"
        finally:
            self.node.kill()
        shutil.rmtree(self.folder)
        return outcome, None


def positions(calls, files, name):
    """The indexes of the calls that the shim counts for these files."""
    counted = ("sync",) if name == "sync" else ("write", "truncate")
    return [at for at, call in enumerate(calls) if call.name in counted and fnmatch.fnmatch(call.path, FILES[files])]


def chosen_numbers(calls, files, name):
    """Every sync. Of equal writes with equal neighbours among the calls on these files: the first, middle and last."""
    if name == "sync" or os.environ.get("EIO_EVERY_WRITE"):
        return range(1, len(positions(calls, files, name)) + 1)
    related = sorted(positions(calls, files, "sync") + positions(calls, files, "write"))
    kinds = [
        (calls[at].name, re.sub(r"[0-9a-f]*\d[0-9a-f]*", "", calls[at].path), calls[at].offset == 0) for at in related
    ]
    contexts = dict(zip(related, zip([None, *kinds], kinds, [*kinds[1:], None])))
    groups = {}
    for number, at in enumerate(positions(calls, files, name), start=1):
        groups.setdefault(contexts[at], []).append(number)
    return sorted({number for group in groups.values() for number in (group[0], group[len(group) // 2], group[-1])})


@pytest.fixture(scope="module")
def calls(tmp_path_factory, shim_library):
    """The calls of the workload without a fault."""
    trial = Trial(tmp_path_factory.mktemp("calls"), shim_library, 0)
    try:
        trial.run_workload()
    finally:
        trial.node.kill()
    return trial.calls()


@pytest.mark.parametrize(("files", "call"), CASES)
def test_eio(tmp_path, shim_library, calls, record_property, files, call):
    numbers = chosen_numbers(calls, files, call)
    assert numbers, f"the shim has seen no {call} of {FILES[files]}"

    def inject(number):
        # More work can reveal a dropped page, but can also replace it. So a node that goes on is tried both ways.
        for extra_round in (False, True):
            outcome, violation = Trial(tmp_path, shim_library, number, (files, call, number)).run(extra_round)
            if outcome != "went on":
                break
        return outcome, violation

    with ThreadPoolExecutor(2) as pool:
        results = list(pool.map(inject, numbers))
    outcomes = [outcome for outcome, _ in results]
    counts = ", ".join(f"{outcomes.count(outcome)} {outcome}" for outcome in sorted(set(outcomes)))
    record_property("eio", f"{len(numbers)} of {len(positions(calls, files, call))} calls: {counts}")
    violations = [violation for _, violation in results if violation]
    assert not violations, "\n\n".join(violations)
    # Timers make the number of calls vary, so a run may end before the last ones.
    assert set(outcomes) != {"not reached"}
