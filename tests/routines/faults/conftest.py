"""Faults of hosts that half work, and I/O errors of disks. These tests use only the native `rkvd`.

No test asserts a duration. The table at the end of a run shows the durations.
"""

import pytest
import shim
from clients import Clients
from lab import Lab

COLUMNS = {"gap": "longest gap between writes, s", "named": "named by status after, s", "terms": "new terms"}


@pytest.fixture(scope="session")
def shim_library(tmp_path_factory):
    return shim.build(tmp_path_factory.mktemp("shim"))


@pytest.fixture
def lab(tmp_path_factory, shim_library):
    """Hosts whose nodes do not run yet."""
    # `rkv status` may print paths, so the folder must not have the words of a test's name.
    lab = Lab(tmp_path_factory.mktemp("lab"), shim_library)
    try:
        lab.build()
        yield lab
    finally:
        lab.close()


@pytest.fixture
def clients(lab):
    clients = Clients(lab.hosts)
    yield clients
    clients.stop()


def pytest_terminal_summary(terminalreporter):
    reports = [report for outcome in ("passed", "failed") for report in terminalreporter.getreports(outcome)]
    rows = [(report, dict(report.user_properties)) for report in sorted(reports, key=lambda report: report.start)]
    if faults := [(report, measured) for report, measured in rows if "gap" in measured]:
        terminalreporter.section("faults: the goal is a gap of at most 5 s while two hosts are healthy")
        terminalreporter.line("  ".join([*COLUMNS.values(), "result", "test"]))
        for report, measured in faults:
            cells = [str(measured.get(name, "-")).rjust(len(title)) for name, title in COLUMNS.items()]
            terminalreporter.line("  ".join([*cells, report.outcome, report.head_line]))
    if errors := [(report, measured["eio"]) for report, measured in rows if "eio" in measured]:
        terminalreporter.section("I/O errors: what the node did")
        for report, outcomes in errors:
            terminalreporter.line(f"{report.head_line:26}  {outcomes}")
