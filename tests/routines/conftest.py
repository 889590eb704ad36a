"""Operators' routines under writers. Each routine runs unchanged against etcd 3.5 and against `rkvd etcd`.

Run them as root with `hack/test.sh --phase routines`. `hack/setup.sh --routines` installs their programs.
"""

import pytest
from hosts import Cluster
from systems import Etcd, Rkv
from writers import Writers


@pytest.fixture(params=[Etcd, Rkv], ids=["etcd", "rkv"])
def cluster(request, tmp_path):
    cluster = Cluster(request.param, tmp_path)
    yield cluster
    cluster.close()


@pytest.fixture
def writers(cluster):
    writers = Writers(cluster)
    yield writers
    writers.stop()


@pytest.fixture
def hosts(cluster, writers):
    """Three hosts that serve writers."""
    hosts = cluster.configure(3)
    cluster.start()
    writers.assert_served()
    return hosts
