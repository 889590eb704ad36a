"""Restarts, and changes of the members."""

from hosts import FAILURES, until
from systems import TIMEOUT


def names(hosts):
    return sorted(host.name for host in hosts)


def rebuild(cluster, writers, host):
    """etcd's steps to replace a member. As in a playbook, only /health says when the host is back."""
    host.stop()
    writers.assert_served()
    cluster.remove_member(host)
    host.wipe()
    cluster.add_member(host)
    host.wait_healthy()
    assert len(host.voters()) == len(cluster.running()), f"{host} is healthy, but does not vote"


def wait_for_voters(cluster):
    for host in cluster.running():
        until(f"{host} lists the running hosts as voters", lambda host=host: host.voters() == names(cluster.running()))
        assert len(host.members()) == len(cluster.running())


def test_a_rolling_restart(hosts, writers):
    for host in hosts:
        host.stop()
        writers.assert_served()
        host.start()
        host.wait_healthy()
    writers.finish()


def test_each_host_is_rebuilt_in_turn(cluster, hosts, writers):
    for host in hosts:
        rebuild(cluster, writers, host)
    wait_for_voters(cluster)
    writers.finish()


def test_a_host_is_renamed_and_keeps_its_data(cluster, hosts, writers):
    """The inventory changes the name in the lists of all hosts, and restarts them in turn."""
    old, renamed = hosts[0].name, hosts[0]
    for host in hosts:
        host.stop()
        writers.assert_served()
        renamed.name = "renamed"
        host.settings["initial-cluster"] = host.settings["initial-cluster"].replace(f"{old}=", "renamed=")
        host.start()
        host.wait_healthy()
    wait_for_voters(cluster)
    writers.finish()


def test_a_host_is_rebuilt_under_another_name(cluster, hosts, writers):
    """The lists of the other hosts keep the old name."""
    hosts[0].name = "renamed"
    rebuild(cluster, writers, hosts[0])
    wait_for_voters(cluster)
    hosts[1].kill()
    writers.finish()


def test_a_wiped_host_with_another_name_gets_no_second_vote(cluster, hosts, writers):
    """The operator forgets `member remove`. The host may take over the old member, or exit and need the full steps."""
    host = hosts[2]
    host.stop()
    writers.assert_served()
    host.wipe()
    listed = host.settings["initial-cluster"].replace(f"{host.name}=", "renamed=")
    host.name = "renamed"
    host.settings |= {"initial-cluster": listed, "initial-cluster-state": "existing"}
    host.start()

    def has_settled():
        try:
            return host.is_healthy()
        except FAILURES:
            return host.has_exited()

    until(f"{host} is healthy, or has exited", has_settled)
    if host.has_exited():
        rebuild(cluster, writers, host)
    wait_for_voters(cluster)
    hosts[1].kill()
    writers.finish()


def test_a_cluster_grows_and_shrinks(cluster, writers):
    cluster.configure(1)
    cluster.start()
    writers.assert_served()
    for options in [[], ["--learner"], []]:
        host = cluster.new_host()
        cluster.add_member(host, *options)
        if options:
            first = cluster.hosts[0]
            promote = ("member", "promote", first.member_id(host))
            until(f"{host} is promoted", lambda first=first, promote=promote: first.etcdctl(*promote))
        host.wait_healthy()
        writers.assert_served()
    wait_for_voters(cluster)
    while len(cluster.running()) > 1:
        host = cluster.leader()
        cluster.remove_member(host)
        host.stop()
        writers.assert_served()
    # Its list of members is outdated.
    [last] = cluster.running()
    last.stop()
    last.start()
    last.wait_healthy()
    wait_for_voters(cluster)
    writers.finish()


def test_a_new_cluster_survives_the_loss_of_a_host_after_its_first_write(cluster, writers):
    """The first host is lost with its disk, because that host founds a cluster of rkv."""
    hosts = cluster.configure(3)
    writers.start()
    for host in hosts:
        host.start()
    assert writers.first_acknowledged.wait(TIMEOUT), writers.failures
    hosts[0].kill()
    hosts[0].wipe()
    writers.finish()
