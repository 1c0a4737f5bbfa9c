"""Steps of the leader's system clock, and cold starts, for a `SmallCluster`. Its `now` is the cluster's time."""

from core.clock import SECOND
from manager.rules.cluster_time import cluster_time
from manager.server.timekeeping import Timekeeper
from tests.support.memory.small_cluster import SmallCluster


def step_clock(cluster: SmallCluster, seconds: float) -> None:
    """Step the leader's clock, or let a manager take over whose clock is so far ahead."""
    keeper, wall = Timekeeper(), cluster.now + int(seconds * SECOND)
    steady = cluster.now - cluster_time(cluster.store, 0)
    _lead(cluster, keeper, keeper.take_over(cluster.store, steady, wall), wall)


def cold_start(cluster: SmallCluster, seconds: float) -> None:
    """Restart all managers. Their clocks then show a time that is so much later."""
    keeper, wall = Timekeeper(), cluster.now + int(seconds * SECOND)
    _lead(cluster, keeper, keeper.take_over(cluster.store, None, wall), wall)


def _lead(cluster: SmallCluster, keeper: Timekeeper, steady: int, wall: int) -> None:
    cluster.now = cluster_time(cluster.store, steady)
    if keeper.is_due(cluster.store, steady, wall):
        cluster.write(lambda tx: keeper.record(tx, steady, wall))
    assert not keeper.is_due(cluster.store, steady, wall)
    cluster.now = cluster_time(cluster.store, steady)
    cluster.change_leader()
    cluster.settle()
