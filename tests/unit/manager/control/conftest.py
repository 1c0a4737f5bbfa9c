"""A follower that forwards control calls, and its leader."""

from collections.abc import AsyncIterator

import pytest

from tests.support.memory.control_world import ControlWorld
from tests.unit.manager.control.routed_cluster import Cluster, made_cluster


@pytest.fixture
async def cluster(request: pytest.FixtureRequest) -> AsyncIterator[Cluster]:
    """Yield a cluster. Its calls wait for a leader forever, unless the test sets `leader_wait` (in seconds)."""
    async with made_cluster(**{"leader_wait": 1e9, **getattr(request, "param", {})}) as made:
        yield made


@pytest.fixture
def world(cluster: Cluster) -> ControlWorld:
    return cluster.leaders[0].world
