"""Lets the leader poll an active release less often, because these polls would take most of a run's CPU time.

Each change of a task or service still causes a check at once.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

from core.clock import SECOND
from manager.releases import controller
from manager.state.store import Commit
from tests.support.cluster_sim.mixed.world import MixedWorld

_REAL_PERIOD_RATE = 0.1
"""The share of seeds that keep the product's period while anything happens."""
_PERIOD = 3 * SECOND
_IDLE_PERIOD = 30 * SECOND
"""The period after this time without a log entry, as in a release that waits ten minutes for a node."""


@contextmanager
def fewer_polls(world: MixedWorld) -> Iterator[None]:
    period = controller._PERIOD if world.rng.random() < _REAL_PERIOD_RATE else _PERIOD

    def slow_down(index: int) -> None:
        if world.view.index == index and not world.visitors_fail:
            controller._PERIOD = _IDLE_PERIOD

    def speed_up(commit: Commit) -> None:
        controller._PERIOD = period
        world.after(_IDLE_PERIOD, lambda: slow_down(commit.index))

    with patch.object(controller, "_PERIOD", period):
        unwatch = world.view.watch(speed_up)
        yield
        unwatch()
