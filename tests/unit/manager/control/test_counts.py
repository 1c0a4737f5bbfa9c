"""The cached numbers of tasks are correct after every change."""

from random import Random

import pytest

from core.model import (
    JobStatus,
    Node,
    NodeState,
    NodeStatus,
    Service,
    ServiceMode,
    ServiceSpec,
    Task,
    TaskState,
    TaskStatus,
)
from manager.diagnosis.counts import KnownCounts, count_tasks
from manager.state.store import Change, EventKind, Store, encode_entry

STATES = (TaskState.PENDING, TaskState.RUNNING, TaskState.COMPLETE, TaskState.SHUTDOWN, TaskState.FAILED)
AGENTS = Service(id="agents", spec=ServiceSpec("agents", mode=ServiceMode.GLOBAL))
JOB = Service(
    id="job",
    spec=ServiceSpec("job", mode=ServiceMode.REPLICATED_JOB, max_concurrent=2, total_completions=9),
    job_status=JobStatus(iteration=1),
)


def write(store: Store, kind: EventKind, item: Node | Service | Task) -> None:
    store.apply(store.index + 1, b"", encode_entry([Change(kind, item)], 1, store.spec))


def draw(rng: Random, number: int) -> Task:
    job = rng.random() < 0.5
    return Task(
        id=f"t{number}",
        service_id="job" if job else "agents",
        slot=number,
        node_id="node",
        status=TaskStatus(state=rng.choice(STATES)),
        desired_state=rng.choice((TaskState.RUNNING, TaskState.COMPLETE, TaskState.SHUTDOWN)),
        job_iteration=rng.choice((0, 1)) if job else None,
    )


def change_something(rng: Random, store: Store) -> None:
    if rng.random() < 0.2:
        node = Node(id="node", status=NodeStatus(rng.choice((NodeState.READY, NodeState.READY, NodeState.DOWN))))
        kinds = (EventKind.UPDATE, EventKind.UPDATE, EventKind.DELETE) if store.node(node.id) else (EventKind.CREATE,)
        write(store, rng.choice(kinds), node)
        return
    task = draw(rng, rng.randrange(20))
    known = store.task(task.id)
    if known is None:
        write(store, EventKind.CREATE, task)
    elif known.service_id != task.service_id or rng.random() < 0.3:
        write(store, EventKind.DELETE, known)
    else:
        write(store, EventKind.UPDATE, task)


@pytest.mark.parametrize("seed", range(5))
def test_cached_counts_equal_a_new_count_after_every_change(seed: int) -> None:
    rng, store = Random(seed), Store()
    counts = KnownCounts(store)
    for service in (AGENTS, JOB):
        write(store, EventKind.CREATE, service)
    for _ in range(300):
        change_something(rng, store)
        for service in (AGENTS, JOB):
            assert counts.of(service) == count_tasks(store, service)
    other = Store()
    kept = KnownCounts(other)
    assert kept.of(JOB).completed == 0
    other.restore(store.index, iter(list(store.freeze()())))
    assert kept.of(JOB) == count_tasks(store, JOB), "the cached counts are outdated after a snapshot was restored"


def test_task_stops_counting_as_running_before_it_is_replaced_on_a_node_that_is_down() -> None:
    store = Store()
    write(store, EventKind.CREATE, AGENTS)
    write(store, EventKind.CREATE, Node(id="node", status=NodeStatus(NodeState.DOWN)))
    running = TaskStatus(state=TaskState.RUNNING)
    write(store, EventKind.CREATE, Task(id="t", service_id="agents", node_id="node", status=running))
    assert count_tasks(store, AGENTS).running == 0
