"""TLS and authentication are turned on in a running cluster."""

import pytest
from hosts import FAILURES, Certificates, Endpoint, until
from systems import Refused
from writers import MARK, PREFIX


@pytest.mark.parametrize("rounds", [1, 2], ids=["one_restart", "certificates_first"])
def test_tls_is_turned_on_by_a_rolling_restart(cluster, hosts, writers, rounds):
    assert MARK.encode() in cluster.network.traffic_during(writers.assert_served), "the relays see no values"
    certificates = Certificates(cluster.folder, hosts)
    if rounds == 2:
        for host in hosts:
            host.stop()
            host.settings |= {name: value for name, value in certificates.flags().items() if name.startswith("peer-")}
            host.start()
            host.wait_healthy()
    for host in hosts:
        other, url = cluster.other_than(host), host.peer_url().replace("http:", "https:")
        update = ("member", "update", other.member_id(host), f"--peer-urls={url}")
        until(f"{host} has the peer URL {url}", lambda other=other, update=update: other.etcdctl(*update))
        host.stop()
        writers.assert_served()
        host.tls = certificates
        host.settings["initial-cluster"] = host.settings["initial-cluster"].replace("http:", "https:")
        host.start()
        host.wait_healthy()

    traffic = cluster.network.traffic_during(writers.assert_served)
    assert traffic, "the nodes bypass the relays"
    assert traffic.count(MARK.encode()) == 0, "values can be read on a peer connection"
    for host in hosts:
        with pytest.raises(FAILURES):
            writers.put(Endpoint(host.address, host.port))
    cluster.leader().kill()
    traffic = cluster.network.traffic_during(writers.finish)
    assert traffic.count(MARK.encode()) == 0, "values can be read after an election"


def test_authentication_is_turned_on(cluster, hosts, writers):
    for command in [
        "user add root:root-password",
        "role add root",
        "user grant-role root root",
        "user add app:app-password",
        "role add app",
        f"role grant-permission app readwrite {PREFIX} --prefix",
        "user grant-role app app",
    ]:
        hosts[0].etcdctl(*command.split())
    writers.login = {"name": "app", "password": "app-password"}
    hosts[0].etcdctl("auth", "enable")
    cluster.user = "root:root-password"
    writers.assert_served()
    for host in hosts:
        with pytest.raises(Refused, match="user name is empty"):
            writers.put(Endpoint(host.address, host.port))
        with pytest.raises(Refused, match="permission denied"):
            host.etcdctl("put", "other/key", "value", user="app:app-password")

    # /health needs no user, and neither does a host that root has added.
    rebuilt, restarted = hosts[:2]
    rebuilt.stop()
    writers.assert_served()
    cluster.remove_member(rebuilt)
    rebuilt.wipe()
    cluster.add_member(rebuilt)
    rebuilt.wait_healthy()
    restarted.stop()
    writers.assert_served()
    restarted.start()
    restarted.wait_healthy()
    writers.finish()
