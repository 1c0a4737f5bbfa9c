from collections.abc import Iterator

import pytest

from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.laptops import enable_gateway


@pytest.fixture(scope="module")
def team_cluster() -> Iterator[Cluster]:
    """Three managers with the gateway `ops.test`, the native worker w1, and w2, which is in no cluster: the laptop."""
    with new_hosts(3, 2, native=["w1"]) as cluster:
        cluster.form(hosts=cluster.hosts[:4])
        enable_gateway(cluster)
        yield cluster
