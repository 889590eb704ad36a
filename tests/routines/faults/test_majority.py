"""Faults of most hosts at once, which no change of the leader can repair."""

import time

import faults
import pytest
from hosts import until
from observer import Observer, names

# In seconds: several syncs in a row, and many election timeouts.
DURATION = 15


@pytest.mark.parametrize("seconds", [1.5, 3])
def test_all_disks_slow(lab, clients, record_property, seconds):
    lab.start()
    clients.timeout = 20
    clients.start(ttl=60)
    leader, term, began = lab.leader(), lab.term(), time.monotonic()
    with faults.slow_disk(*lab.hosts, seconds=seconds), Observer([leader]) as observer:
        time.sleep(DURATION)
        # A write can wait for two syncs. With 3 s each, that exceeds the request timeout of the node.
        if seconds < 2:
            clients.wait_served(lab.hosts)
        record_property("gap", f"{clients.longest_gap(lab.hosts, began):.1f}")
    clients.finish()
    record_property("terms", lab.term() - term)
    assert (lab.leader(), lab.term()) == (leader, term)
    observer.assert_no_advice_to_recover()


@pytest.mark.parametrize("spared", ["leader", "follower"], ids=["leader_spared", "follower_spared"])
def test_most_peer_ports_closed(lab, clients, spared):
    lab.start()
    clients.start(ttl=None)
    asked = lab.with_role(spared)
    closed = lab.others(asked)
    with faults.closed_inbound(*closed), Observer(lab.hosts) as observer:
        until("each node has given three reports", lambda: all(len(it) >= 3 for it in observer.outputs.values()))
        observer.assert_no_advice_to_recover()
        until(f"`rkv status` of {asked} names {closed}", lambda: all(names(observer.last(asked), it) for it in closed))
    observer.assert_no_advice_to_recover()
    clients.finish()
