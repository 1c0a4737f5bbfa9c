"""Fixtures with simulated hosts."""

import signal
from collections.abc import Iterator

import pytest

from pyswarm.daemon.config import TIMEOUT_FACTOR
from tests.e2e.shared_cluster import SharedCluster
from tests.support.lab.cluster import Cluster
from tests.support.lab.timing import timeout_factor_of

_CREATION_SECONDS = 300


@pytest.fixture(scope="module", autouse=True)
def _timeout_factor(request: pytest.FixtureRequest) -> Iterator[None]:
    """Give the daemons that the file starts their timeout factor."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(TIMEOUT_FACTOR, str(timeout_factor_of(request.node.nodeid)))
        yield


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
    # Any file may have to create the cluster, so this has its own timeout. pytest-timeout uses the same timer.
    seconds_left, _ = signal.getitimer(signal.ITIMER_REAL)
    if seconds_left:
        signal.setitimer(signal.ITIMER_REAL, _CREATION_SECONDS)
    taken = shared.take()
    signal.setitimer(signal.ITIMER_REAL, seconds_left)
    return taken
