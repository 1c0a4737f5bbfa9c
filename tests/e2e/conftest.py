"""Fixtures with simulated hosts."""

from collections.abc import Iterator

import pytest

from tests.e2e.shared_cluster import SharedCluster
from tests.support.lab.cluster import Cluster


@pytest.fixture(scope="session")
def shared() -> Iterator[SharedCluster]:
    found = SharedCluster()
    yield found
    found.close()


@pytest.fixture(scope="module")
def cluster(shared: SharedCluster) -> Cluster:
    """Return a cluster of three managers and two workers.

    It is in the same state as a new cluster, but other test files may have used its hosts.
    """
    return shared.take()
