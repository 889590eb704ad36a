"""Name servers that fail for all hosts, and names that get new addresses."""

import time

import pytest
from hosts import until
from name_servers import delayed
from namespaces import SUBNET
from observer import Observer


def all_name_servers(lab):
    return [server for host in lab.hosts for server in host.name_servers]


def restart_all(lab, end):
    for host in lab.hosts:
        getattr(host, end)()
    for host in lab.hosts:
        host.start()


def test_first_name_server_dead_for_all(lab, clients, record_property):
    lab.start()
    clients.start()
    leader, began = lab.leader(), time.monotonic()
    with delayed([host.name_servers[0] for host in lab.hosts], None):
        leader.restart()
        with Observer(lab.hosts) as observer:
            clients.wait_served(lab.hosts)
            record_property("gap", f"{clients.longest_gap(lab.others(leader), began):.1f}")
            until("`rkv status` names DNS", lambda: "DNS" in observer.last(leader))
        observer.assert_no_advice_to_recover()
        clients.finish()


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_restart_without_name_servers(lab, clients, record_property, end):
    lab.start()
    clients.start(ttl=None)
    began = time.monotonic()
    with delayed(all_name_servers(lab), None):
        restart_all(lab, end)
        clients.wait_served(lab.hosts)
        record_property("gap", f"{clients.longest_gap(lab.hosts, began):.1f}")
        clients.finish()


@pytest.mark.parametrize("role", ["leader", "follower"], ids=["on_leader", "on_follower"])
def test_name_moves(lab, clients, record_property, role):
    lab.start()
    clients.start()
    moved, began = lab.with_role(role), time.monotonic()
    moved.move_name(f"{SUBNET}.100")
    clients.wait_served(lab.hosts)
    # Only a leader gets requests from both other nodes.
    until(f"{moved} leads", lambda: moved.request("POST", f"/leader?id={moved.number}") is not None)
    clients.wait_served(lab.hosts)
    record_property("gap", f"{clients.longest_gap(lab.others(moved), began):.1f}")
    clients.finish()


def test_all_names_move_during_a_restart(lab, clients):
    """The remembered addresses are wrong at first, and are replaced by the new ones."""
    lab.start()
    clients.start(ttl=None)
    for host in lab.hosts:
        host.stop()
        host.move_name(f"{SUBNET}.{100 + host.number}")
    for host in lab.hosts:
        host.start()
    clients.wait_served(lab.hosts)
    with delayed(all_name_servers(lab), None):
        restart_all(lab, "stop")
        clients.finish()
