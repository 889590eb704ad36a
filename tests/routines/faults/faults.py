"""The ways in which a host half works. Each is a context manager that heals the host at its end."""

import contextlib

from name_servers import delayed
from namespaces import PEER_PORT

# Heartbeats are smaller than this, and the clients' values are larger.
LARGE_PACKET_BYTES = 800


def frozen_volume(host):
    return host.volume.frozen()


@contextlib.contextmanager
def slow_disk(*hosts, seconds=3):
    for host in hosts:
        host.sync_delay.write_text(str(int(seconds * 1000)))
    try:
        yield
    finally:
        for host in hosts:
            host.sync_delay.unlink()


def closed_inbound(*hosts):
    return hosts[0].lab.switch.dropping(*(f"oifname {host.port} tcp dport {PEER_PORT}" for host in hosts))


def closed_outbound(host):
    return host.lab.switch.dropping(f"iifname {host.port} tcp dport {PEER_PORT}")


def lost_large_packets(host):
    large = f"meta length > {LARGE_PACKET_BYTES}"
    return host.lab.switch.dropping(f"iifname {host.port} {large}", f"oifname {host.port} {large}")


@contextlib.contextmanager
def dead_name_server(host):
    """The resolver asks the second server after 5 s. The restart makes the node look up its peers."""
    with delayed(host.name_servers[:1], None):
        host.restart()
        yield


@contextlib.contextmanager
def slow_name_server(host):
    with delayed(host.name_servers, 3):
        host.restart()
        yield


def blocked_stderr(host):
    return host.log.blocked()
