"""A new leader migrates the state of an earlier version before any other write."""

from dataclasses import replace

import pytest

from core.errors import NotLeader, Unavailable, UnknownOutcome
from core.formats import FORMAT
from core.model import Cluster, Config, Node, NodeDescription, StatusCode, Task, TaskState, TaskStatus
from manager.server.migrating import Migrator
from manager.state.replicator import Replicator
from manager.state.store import Change, EventKind, Store, encode_entry
from manager.state_migrations import needs_migration
from pyswarm.daemon.wire.service import read_service_spec
from raft import Member
from tests.support.fakes.clock import ManualClock
from tests.support.memory.one_manager import LoneConsensus

MANAGERS = ("m1", "m2", "m3")
TASKS = 300
FAILED = TaskStatus(1, TaskState.FAILED, "x" * 2000, "task: non-zero exit (1)")
"""So large that the tasks' migration needs several log entries."""


class CutConsensus(LoneConsensus):
    """Commits `entries` entries, and then fails like a leader that has crashed."""

    def __init__(self, store: Store, entries: int, same_version: tuple[bool | None, ...]) -> None:
        super().__init__(store)
        self.entries = entries
        self.sizes: list[int] = []
        self.same_version = same_version

    async def propose(self, command: bytes, request_id: bytes) -> int:
        if len(self.sizes) == self.entries:
            raise UnknownOutcome("the leader has crashed")
        self.sizes.append(len(command))
        return await super().propose(command, request_id)

    def members(self) -> tuple[Member, ...]:
        pairs = zip(MANAGERS, self.same_version, strict=True)
        return tuple(Member(name, name, True, name == "m1", has_same_version=same) for name, same in pairs)


def first_version() -> Store:
    nodes = [Node(name, description=NodeDescription(name, format=0)) for name in MANAGERS]
    tasks = [Task(f"t{number}", service_id="s", status=FAILED) for number in range(TASKS)]
    store = Store()
    changes = [Change(EventKind.CREATE, item) for item in (Cluster("c", format=0), *nodes, *tasks)]
    store.apply(1, b"", encode_entry(changes, 1, store.spec))
    return store


def leader_of(store: Store, entries: int = -1, same_version=(True, True, False)) -> tuple[Replicator, CutConsensus]:
    consensus, clock = CutConsensus(store, entries, same_version), ManualClock()
    migrator = Migrator(store, consensus, clock, read_service_spec)
    return Replicator(store, consensus, clock, migrator.migrate), consensus


def check_is_migrated(store: Store) -> None:
    assert (store.cluster.format, store.cluster.migrating_from, needs_migration(store)) == (FORMAT, 0, False)
    assert [network.spec.name for network in store.networks()] == ["ingress"]
    assert [task.status.code for task in store.tasks()] == [StatusCode.EXITED] * TASKS
    assert all(node.other_version_since for node in store.nodes())


async def test_first_request_sees_the_migrated_state() -> None:
    store = first_version()
    replicator, consensus = leader_of(store)
    assert not await replicator.update(needs_migration)
    check_is_migrated(store)
    assert sum(consensus.sizes) > 2 * max(consensus.sizes)

    entries = len(consensus.sizes)
    await replicator.update(lambda tx: None)
    assert len(consensus.sizes) == entries


async def test_next_leader_finishes_a_migration_that_is_cut_off_after_any_entry() -> None:
    replicator, whole = leader_of(first_version())
    await replicator.update(lambda tx: None)
    for entries in range(len(whole.sizes)):
        store = first_version()
        with pytest.raises(UnknownOutcome):
            await leader_of(store, entries)[0].update(lambda tx: tx.create(Config("early")))
        assert needs_migration(store)
        assert store.cluster.format == (FORMAT if entries else 0), "older managers must stop at the first entry"

        restarted = Store()
        restarted.restore(store.index, store.freeze()())
        await leader_of(restarted)[0].update(lambda tx: None)
        check_is_migrated(restarted)
        assert restarted.get(Config, "early") is None


@pytest.mark.parametrize("same_version", [(True, False, False), (True, None, False)])
async def test_nothing_is_written_until_most_managers_have_this_version(same_version) -> None:
    store = first_version()
    replicator, consensus = leader_of(store, same_version=same_version)
    with pytest.raises(Unavailable, match="run `pyswarm node upgrade`, or upgrade m2, m3 by hand"):
        await replicator.update(lambda tx: tx.create(Config("c")))
    assert store.index == 1

    consensus.same_version = (True, False, True)
    await replicator.update(lambda tx: tx.create(Config("c")))
    check_is_migrated(store)


async def test_changes_are_dropped_if_another_manager_has_led_meanwhile() -> None:
    store = first_version()
    replicator, consensus = leader_of(store)
    store.watch(lambda commit: setattr(consensus, "leadership", replace(consensus.leadership, term=3)))
    with pytest.raises(NotLeader):
        await replicator.update(lambda tx: None)
    assert len(consensus.sizes) == 1
