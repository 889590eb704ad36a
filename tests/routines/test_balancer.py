"""HAProxy in front of the hosts, with the health check of common playbooks."""

import csv
import subprocess

import pytest
from hosts import Endpoint, free_ports, until
from systems import ENVIRONMENT

CONFIGURATION = """
global
    maxconn 100
defaults
    timeout connect 5s
    timeout check 5s
    timeout client 60s
    timeout server 60s
listen statistics
    bind {address}:{statistics}
    mode http
    stats uri /
listen store
    bind {address}:{port}
    mode tcp
    balance roundrobin
    option httpchk GET /health
    default-server check inter 200ms fall 1 rise 2
"""


class Balancer(Endpoint):
    def __init__(self, cluster):
        address = f"{cluster.subnet}.100"
        port, statistics = free_ports(address, 2)
        super().__init__(address, port)
        self.statistics = Endpoint(address, statistics)
        servers = [f"    server {host.name} {host.address}:{host.port}\n" for host in cluster.hosts]
        file = cluster.folder / "haproxy.cfg"
        file.write_text(CONFIGURATION.format(address=address, port=port, statistics=statistics) + "".join(servers))
        self.process = subprocess.Popen(["haproxy", "-db", "-f", file], env=ENVIRONMENT)

    def pool(self):
        rows = csv.DictReader(self.statistics.request("/;csv").splitlines())
        return {row["svname"] for row in rows if row["status"] == "UP" and row["check_status"].endswith("L7OK")}

    def wait_for_pool(self, hosts):
        until(f"the pool is {hosts}", lambda: self.pool() == {host.name for host in hosts})


@pytest.fixture
def balancer(cluster, hosts):
    balancer = Balancer(cluster)
    yield balancer
    balancer.process.kill()
    balancer.process.wait()


@pytest.mark.parametrize("role", ["follower", "leader"])
def test_a_balancer_avoids_a_host_that_is_cut_off(cluster, hosts, writers, balancer, role):
    balancer.wait_for_pool(hosts)
    leader = cluster.leader()
    lost = leader if role == "leader" else cluster.other_than(leader)
    others = [host for host in hosts if host is not lost]
    with cluster.network.cut_off(lost):
        writers.assert_served(others)
        balancer.wait_for_pool(others)
        for _ in range(9):
            writers.put(balancer)
    balancer.wait_for_pool(hosts)
    writers.finish()
