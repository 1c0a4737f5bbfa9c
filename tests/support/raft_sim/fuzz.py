"""Runs one seed: members and clients under random faults, then recovery, then all checks."""

from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from raft.storage.errors import StorageFailed
from tests.support.raft.linearizability import Operation
from tests.support.raft_sim.clients import KEYS, Clients
from tests.support.raft_sim.faults import end_faults, inject_fault
from tests.support.raft_sim.invariants import Violation
from tests.support.raft_sim.machine import append
from tests.support.raft_sim.simulated import LARGE_BATCH, SMALL_BATCH, simulated
from tests.support.raft_sim.world import World

MIN_EVENTS = 2000
SEEDS_FOR_ALL_FAULTS = 30
"""The number of seeds that together must cause every kind of fault."""
RULES = ("S1", "S2", "S3", "S4", "S11", "L1", "L2", "L5")
"""The ids of rules in `raft.guard`. Each rule must take effect at least once in SEEDS_FOR_ALL_FAULTS seeds."""
_MIN_FAULTS = 50
_CLIENTS = 6
_SHUTDOWN_SECONDS = 3
_LAST_VALUE = 0
_LEADER_SECONDS = 30
_CHANGES_SECONDS = 5
_SETTLED_SECONDS = 10


@dataclass
class Run:
    """The figures of one seed."""

    faults: Counter[str]
    rules: Counter[str]
    events: int
    acknowledged: int
    seconds: float
    """The simulated time."""


def run_seed(seed: int, folder: Path) -> Run:
    """Run one seed; raise AssertionError if a check fails."""
    small = seed % 3 == 0
    batch = SMALL_BATCH if small else LARGE_BATCH
    factors = (1, 3) if seed % 5 == 0 else (1,)
    with simulated(seed, folder, size=3 + 2 * (seed % 2), batch=batch, timeout_factors=factors) as world:
        world.count("small batches" if small else "large batches")
        begun = world.loop.now
        clients = Clients(world, _CLIENTS, large=not small)
        faults = 0
        while faults < _MIN_FAULTS or world.events < MIN_EVENTS:
            world.run(world.rng.uniform(0.05, 1))
            inject_fault(world)
            faults += 1
        end_faults(world)
        world.run(_SHUTDOWN_SECONDS)
        end_faults(world)  # start the members that were still shutting down at the first call
        clients.finish()
        _converge(world, clients)
        world.invariants.check_end([member.machine for member in world.members.values()])
        clients.history.check()
        if strange := [reason for reason in world.stopped if not isinstance(reason, StorageFailed)]:
            raise Violation(f"members stopped without a disk failure: {strange}")
        for member in world.members.values():
            world.rules.update(member.thread.algorithm.guard.fired)
        return Run(world.faults, world.rules, world.events, len(world.invariants.acked), world.loop.now - begun)


def _converge(world: World, clients: Clients) -> None:
    """Check that the cluster recovers in time: it has a leader and no learners, and all voters apply a new write."""
    world.run_until(lambda: world.leader() is not None, _LEADER_SECONDS, "a leader after the last fault")
    world.run_until(lambda: clients.done, _LEADER_SECONDS, "the end of all clients")
    world.run(_CHANGES_SECONDS)  # time to complete pending membership changes
    leader = world.leader()
    assert leader is not None, "the leader was lost without a fault"
    clients.history.operations[0].append(Operation(_LAST_VALUE, world.loop.now))
    world.loop.spawn(leader.write(b"last", append(0, _LAST_VALUE)))
    world.run_until(lambda: _settled(world), _SETTLED_SECONDS, "the last write on all voters")
    reads = [
        world.loop.spawn(clients.read(world.members[node_id], key))
        for key in range(KEYS)
        for node_id in sorted(leader.node.configuration.voters)
    ]
    world.run_until(lambda: all(read.done() for read in reads), _SETTLED_SECONDS, "the end of the last reads")


def _settled(world: World) -> bool:
    leader = world.leader()
    if leader is None:
        return False
    configuration = leader.node.configuration
    voters = [world.members[node_id] for node_id in configuration.voters]
    return not configuration.learners and all(
        member.running and _LAST_VALUE in member.machine.values for member in voters
    )
