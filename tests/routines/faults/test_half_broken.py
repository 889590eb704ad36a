"""One host half works while clients use the cluster. Select a cell with `-k "frozen_volume and on_leader"`."""

import time

import faults
import pytest
from hosts import FAILURES, until
from observer import Observer, names

# In seconds. A fault lasts for two TTLs of the lease and ten election timeouts, and longer only if the test fails.
DURATION, LONGEST_DURATION = 10, 35
# A split vote or a busy machine may add a term. A leadership that flaps adds one every few seconds.
MAX_NEW_TERMS = {"leader": 3, "follower": 1}

FAULTS = [
    faults.frozen_volume,
    faults.slow_disk,
    faults.closed_inbound,
    faults.closed_outbound,
    faults.lost_large_packets,
    faults.dead_name_server,
    faults.slow_name_server,
    faults.blocked_stderr,
]
CAUSES = {faults.dead_name_server: "DNS", faults.slow_name_server: "DNS"}


def readiness(host):
    try:
        return host.send("GET", "/readyz", timeout=5)[0]
    except FAILURES:
        return None


class Cell:
    def __init__(self, lab, clients, troubled, fault):
        self.lab, self.clients, self.troubled, self.fault = lab, clients, troubled, fault
        self.healthy, self.cause = lab.others(troubled), CAUSES.get(fault, "")
        self.observer = Observer(self.healthy)

    def unmet(self, since):
        """The expectations that do not hold at present. Requests count if they began after `since`."""
        unmet = []
        for host in self.lab.hosts:
            host.assert_running()
            status, is_served = readiness(host), self.clients.is_served(host, since)
            if not is_served and (host in self.healthy or status != 503):
                unmet.append(
                    f"{host} serves no requests, and /readyz answers {status}: {self.clients.failures.get(host)}"
                )
            elif host in self.healthy and status != 200:
                unmet.append(f"{host} is healthy, but /readyz answers {status}")
        for host in self.observer.outputs:
            if not names(self.observer.last(host), self.troubled, self.cause):
                unmet.append(f"`rkv status` of {host} does not name {self.troubled} {self.cause}")
        return unmet

    def endure(self, record):
        """Returns the expectations that the cluster has failed to meet during the fault."""
        began = time.monotonic()
        with self.fault(self.troubled), self.observer:
            time.sleep(DURATION - 1)
            since = time.monotonic()
            time.sleep(1)
            while (unmet := self.unmet(since)) and time.monotonic() < began + LONGEST_DURATION:
                time.sleep(0.5)
            record("gap", f"{self.clients.longest_gap(self.healthy, began):.1f}")
            if self.observer.outputs:
                named = self.observer.first_naming(self.troubled, self.cause)
                record("named", f"{named - began:.1f}" if named else "never")
        return unmet + sorted(self.clients.violations)

    def run(self, role, record):
        for host in self.observer.outputs:
            until(f"{host} reports no trouble", lambda host=host: not names(host.status(), self.troubled))
        term = self.lab.term()
        unmet = self.endure(record)
        assert not unmet, "\n".join(unmet)
        self.observer.assert_no_advice_to_recover()
        self.clients.finish()
        new_terms = self.lab.term() - term
        record("terms", new_terms)
        assert new_terms <= MAX_NEW_TERMS[role], "the leadership flaps"


@pytest.mark.parametrize("role", ["leader", "follower"], ids=["on_leader", "on_follower"])
@pytest.mark.parametrize("fault", FAULTS)
def test_one_host(lab, clients, record_property, fault, role):
    if fault is faults.blocked_stderr:
        for host in lab.hosts:
            # A line for each request fills the pipe.
            host.flags = ["--log=info,rkv=debug,openraft=error"]
    lab.start()
    clients.start()
    Cell(lab, clients, lab.with_role(role), fault).run(role, record_property)
