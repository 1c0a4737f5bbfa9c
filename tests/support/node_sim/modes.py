"""The kinds of runs."""

from collections.abc import Callable

from tests.support.node_sim import leaders, recoveries
from tests.support.node_sim.world import World, simulated

MODES: dict[str, Callable[[World], None]] = {
    "force": recoveries.force,
    "restore": recoveries.restore,
    "leader": leaders.faulty_leader,
}


def run_seed(mode: str, seed: int) -> list[str]:
    """Return the run's events. Raises Violation."""
    with simulated(seed) as world:
        MODES[mode](world)
        return world.story
