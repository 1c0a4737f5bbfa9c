"""Tests the watches of changes: selectors, resumed watches, and the limits of the history.

The id WAT_01 refers to docs/internals/swarm-behaviour.md.
"""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import replace

import pytest

from core.errors import FailedPrecondition, InvalidArgument, Unavailable
from core.model import Config as StoredConfig
from core.model import ConfigSpec, ContainerSpec, Node, Service, ServiceSpec, Task, TaskSpec
from manager.state.store import Commit, Event, EventKind, Transaction
from manager.streams.watch import Changes, History, Selector, StoreWithHistory, Watches
from manager.streams.watch.history import BLOCK
from tests.support.fakes.clock import ManualClock
from tests.support.memory.one_manager import OneManager

ALL = (Selector(),)


class World(OneManager):
    def __init__(self) -> None:
        self.clock = ManualClock(1000)
        super().__init__(self.clock)
        self.watches = Watches(self.store)

    async def put(self, *items: Service | Node | Task | StoredConfig) -> int:
        def create(tx: Transaction) -> None:
            for item in items:
                tx.create(item)

        await self.change(create)
        return self.store.index

    async def label(self, service_id: str, **labels: str) -> int:
        service = self.store.service(service_id)
        assert service is not None
        await self.change(lambda tx: tx.update(replace(service, spec=replace(service.spec, labels=labels))))
        return self.store.index


@pytest.fixture
def world() -> World:
    return World()


def web(service_id: str = "s1", name: str = "web", **labels: str) -> Service:
    return Service(id=service_id, spec=ServiceSpec(name=name, labels=labels))


async def next_changes(watch: AsyncGenerator[Changes], count: int) -> list[str]:
    """Return at least `count` changes, each as `version KIND id`."""
    lines: list[str] = []
    async with aclosing(watch) as stream:
        while len(lines) < count:
            changes = await anext(stream)
            lines += [f"{changes.version} {event.kind.name} {event.object.id}" for event in changes.events]
    return lines


async def test_WAT_01_watch_yields_changes_in_order_with_the_old_object(world: World) -> None:
    watch = world.watches.follow(ALL)
    created = await world.put(web())
    updated = await world.label("s1", a="b")
    await world.change(lambda tx: tx.delete(Service, "s1"))
    async with aclosing(watch) as stream:
        create, update, delete = [await anext(stream) for _ in range(3)]
    assert [changes.version for changes in (create, update, delete)] == [created, updated, updated + 1]
    assert create.events[0].old is None
    old, new = update.events[0].old, update.events[0].object
    assert isinstance(old, Service)
    assert isinstance(new, Service)
    assert (old.spec.labels, new.spec.labels) == ({}, {"a": "b"})
    assert delete.events[0].old == new
    assert delete.at == world.clock.now()


@pytest.mark.parametrize(
    ("selector", "ids"),
    [
        (Selector(), ["n1", "s1", "s2", "t1", "t2", "c1"]),
        (Selector(kinds=frozenset({Service})), ["s1", "s2"]),
        (Selector(id="s2"), ["s2"]),
        (Selector(name="WEB"), ["s1"]),
        (Selector(name="web.1.t1"), ["t1"]),
        (Selector(service_id="s1"), ["t1"]),
        (Selector(node_id="n1"), ["t1", "t2"]),
        (Selector(labels={"tier": "front"}), ["s1"]),
        (Selector(actions=frozenset({EventKind.DELETE})), []),
    ],
)
async def test_WAT_01_selector_filters_by_kind_action_and_fields(
    world: World, selector: Selector, ids: list[str]
) -> None:
    start = world.store.index
    await world.put(Node(id="n1"), web(tier="front", more="x"), web("s2", "db", tier="back"))
    await world.put(
        Task(id="t1", service_id="s1", service_name="web", slot=1, node_id="n1"),
        Task(id="t2", service_id="s2", service_name="db", node_id="n1"),
        StoredConfig(id="c1", spec=ConfigSpec(name="motd")),
    )
    past, version = await world.watches.changes_since([selector], 0)
    assert [event.object.id for changes in past for event in changes.events] == ids
    assert version == world.store.index
    if ids:
        followed = await next_changes(world.watches.follow([selector], start), len(ids))
        assert [line.split()[-1] for line in followed] == ids


async def test_WAT_01_watch_yields_changes_that_match_any_of_its_selectors(world: World) -> None:
    watch = world.watches.follow([Selector(id="s1"), Selector(kinds=frozenset({Node}))])
    await world.put(web(), web("s2", "db"), Node(id="n1"))
    assert [line.split()[-1] for line in await next_changes(watch, 2)] == ["s1", "n1"]


async def test_WAT_01_watch_resumes_after_a_version(world: World) -> None:
    first = await world.put(web())
    second = await world.put(web("s2", "db"), Node(id="n1"))
    lines = await next_changes(world.watches.follow(ALL, first), 2)
    assert lines == [f"{second} CREATE s2", f"{second} CREATE n1"]
    with pytest.raises(InvalidArgument, match=f"the newest version is {second}"):
        world.watches.follow(ALL, second + 1)


async def test_WAT_01_watch_cannot_resume_if_old_changes_were_dropped(world: World) -> None:
    history = History(0, kept=2)
    world.store.watch(history.take)
    versions = [await world.put(web(f"s{number}", f"web{number}")) for number in range(4)]
    await world.put(Node(id="n1"))
    assert [changes.version for changes in history.after(versions[1], [Service])] == versions[2:]
    assert len(history.after(0, [Node])) == 1, "each kind has its own limit"
    with pytest.raises(
        FailedPrecondition, match=f"only changes after version {versions[1]} are kept; list the objects again"
    ):
        history.after(versions[0], [Service])


@pytest.mark.parametrize("kind", [Service, Task])
async def test_history_has_a_size_limit_but_always_keeps_the_newest_change(
    world: World, kind: type[Service | Task]
) -> None:
    size = 100_000
    history = History(0, size=3 * size + 10_000)
    world.store.watch(history.take)

    def large(number: int) -> Service | Task:
        spec = TaskSpec(container=ContainerSpec(env=(f"A={'x' * size}",)))
        if kind is Task:
            return Task(id=f"o{number}", service_id=f"s{number}", spec=spec)
        return Service(id=f"o{number}", spec=ServiceSpec(name=f"web{number}", task=spec))

    versions = [await world.put(large(number)) for number in range(10)]
    assert [changes.version for changes in history.after(versions[6], [kind])] == versions[7:]
    with pytest.raises(FailedPrecondition, match=f"only changes after version {versions[6]} are kept"):
        history.after(versions[5], [kind])
    small = History(world.store.index, size=10)
    world.store.watch(small.take)
    newest = [await world.put(large(number)) for number in (10, 11)][-1]
    assert [changes.version for changes in small.since(0, [kind])] == [newest]


async def test_size_limit_counts_a_shared_spec_once(world: World) -> None:
    history = History(0, size=200_000)
    world.store.watch(history.take)
    spec = TaskSpec(container=ContainerSpec(env=(f"A={'x' * 100_000}",)))
    version = await world.put(*(Task(id=f"t{number}", service_id="s1", spec=spec) for number in range(10)))
    assert [len(changes.events) for changes in history.after(version - 1, [Task])] == [10]


async def test_WAT_01_restored_snapshot_ends_the_watch_with_an_error(world: World) -> None:
    watch = world.watches.follow(ALL)
    await world.put(web())
    chunks = list(world.store.freeze()())
    world.store.restore(50, iter(chunks))
    async with aclosing(watch) as stream:
        with pytest.raises(FailedPrecondition, match="list the objects again"):
            await anext(stream)
    assert await world.watches.changes_since(ALL, 0) == ([], 50)


async def test_stopped_manager_ends_its_watches(world: World) -> None:
    watch = world.watches.follow(ALL)
    world.watches.close()
    async with aclosing(watch) as stream:
        with pytest.raises(Unavailable, match="has stopped"):
            await anext(stream)


async def test_past_changes_are_selected_by_time(world: World) -> None:
    await world.put(web())
    world.clock.advance(1000)
    await world.put(web("s2", "db"))
    past, _ = await world.watches.changes_since(ALL, 2000)
    assert [(changes.at, changes.events[0].object.id) for changes in past] == [(2000, "s2")]


async def test_past_changes_are_found_if_a_new_leaders_clock_is_behind() -> None:
    history = History(0)
    for version, at in ((1, 100), (2, 300), (3, 200), (4, 400)):
        history.take(Commit(version, (Event(EventKind.CREATE, web(f"s{version}")),), at=at))
    assert [changes.version for changes in history.since(250, [Service])] == [2, 4]


def test_history_is_complete_since_its_latest_dropped_change_if_clocks_differ() -> None:
    history = History(0, kept=1)
    for version, at in ((1, 300), (2, 200), (3, 400)):
        history.take(Commit(version, (Event(EventKind.CREATE, web(f"s{version}")),), at=at))
    assert history.complete_since([Service]) == 300


def test_history_knows_since_when_it_is_complete() -> None:
    history = History(0, kept=2)
    for index in (1, 2):
        history.take(Commit(index, (Event(EventKind.CREATE, web(f"s{index}")),), at=index * 10))
    assert history.complete_since([Service, Node]) == 0
    history.take(Commit(3, (Event(EventKind.CREATE, web("s3")),), at=30))
    assert (history.complete_since([Service]), history.complete_since([Node])) == (10, 0)
    history.take(Commit(4, restored=True))
    assert history.complete_since([Node]) > 40
    history.take(Commit(5, (Event(EventKind.CREATE, web("s5")),), at=50))
    assert history.complete_since([Node]) == 50


def task_changes(count: int) -> list[Commit]:
    """Return changes of one task and its service. The clock jumps back and forth."""
    commits = []
    old = None
    for version in range(1, count + 1):
        task = Task(id="t", slot=version, spec=TaskSpec(container=ContainerSpec(image=f"web:{version // 7}")))
        events = (Event(EventKind.UPDATE, task, old), Event(EventKind.CREATE, web(f"s{version}")))
        commits.append(Commit(version, events, at=version + version % 3 * 100))
        old = task
    return commits


@pytest.mark.parametrize("limits", [{"kept": 300}, {"size": 150_000}])
def test_compressed_history_reaches_as_far_back_and_has_the_same_changes(limits: dict[str, int]) -> None:
    plain, compressed = History(0, **limits), History(0, **limits)
    commits = task_changes(700)
    for commit in commits:
        plain.take(commit)
        compressed.take(commit)
        compressed.compress()
    oldest = next(plain.since(0, [Task])).version - 1
    for version in range(oldest, 701, 13):
        assert compressed.after(version, [Task, Service]) == plain.after(version, [Task, Service])
    since = compressed.complete_since([Task, Service]) + 1
    expected = [Changes(commit.index, commit.at, commit.events) for commit in commits if commit.at >= since]
    assert list(compressed.since(since, [Task, Service])) == expected
    with pytest.raises(FailedPrecondition):
        compressed.after(oldest - BLOCK - 1, [Task])


@pytest.mark.parametrize("limits", [{"kept": 300}, {"size": 150_000}])
def test_history_from_a_snapshot_has_the_same_changes_and_limits(limits: dict[str, int]) -> None:
    commits = task_changes(1400)
    saved, restored = History(0, **limits), History(0, **limits)
    for commit in commits[:700]:
        saved.take(commit)
        saved.compress()
    expected = (list(saved.since(0, [Task, Service])), saved.complete_since([Task]))
    frozen = saved.freeze()
    saved.take(commits[700])
    restored.take(Commit(700, restored=True, history=tuple(frozen)))
    assert (list(restored.since(0, [Task, Service])), restored.complete_since([Task])) == expected
    with pytest.raises(FailedPrecondition):
        restored.after(300, [Task])
    for commit in commits[700:]:
        restored.take(commit)
    assert 1100 <= next(restored.since(0, [Task])).version < 1150


async def test_snapshot_has_the_history(world: World) -> None:
    version = await world.put(web())
    restarted = World()
    restarted.store.restore(version, StoreWithHistory(world.store, world.watches).freeze()())
    changes, _ = await restarted.watches.changes_since([Selector(id="s1")], 0)
    assert len(changes) == 1


async def test_small_cluster_keeps_old_changes_without_their_objects(world: World) -> None:
    await world.put(web())
    stored = world.store.service("s1")
    for number in range(2 * BLOCK):
        await world.put(web(f"other{number}", f"other{number}"))
    (changes,), _ = await world.watches.changes_since([Selector(id="s1")], 0)
    assert changes.events[0].object == stored
    assert changes.events[0].object is not stored
