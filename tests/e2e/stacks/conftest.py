"""The tests of stacks use the policy `safe`, as new users do."""

import pytest

from tests.support.lab.cluster import Cluster


@pytest.fixture(scope="module")
def cluster(cluster: Cluster) -> Cluster:
    cluster.pyswarm("m1", "update", "--release-policy=safe")
    return cluster
