"""Services with a given number of tasks on each node, and the moves that balance them."""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence

from core.model import NodeSpec, Placement, Service, Task, TaskState, TaskStatus
from manager.orchestrator.layout import Layout, Loads
from manager.state.store import Store, Transaction
from tests.support.memory.small_cluster import spec
from tests.support.memory.stage import make_node


def deploy(counts: dict[str, int], placement: Placement | None = None) -> tuple[Transaction, Service]:
    """Return a service with the given number of tasks on each node. A node's name starts with its zone."""
    tx = Store().transaction()
    for node_id in counts:
        tx.create(make_node(node_id, spec=NodeSpec(labels={"zone": node_id[0]})))
    service = Service(id="s", spec=spec(sum(counts.values()), placement=placement))
    tx.create(service)
    slot = 0
    for node_id, count in counts.items():
        for _ in range(count):
            slot += 1
            status = TaskStatus(state=TaskState.RUNNING)
            tx.create(Task(id=f"t{slot}", service_id="s", slot=slot, node_id=node_id, status=status))
    return tx, service


def places(tx: Transaction) -> dict[int, str]:
    return {task.slot: task.node_id for task in tx.tasks()}


def layout(
    tx: Transaction, service: Service, movable: Collection[int] | None = None, loads: Mapping[str, int] | None = None
) -> Layout:
    """Return the service's layout. `loads` is the number of tasks on each node; by default, only the service's tasks
    count."""
    made = Layout(tx, service, Loads(tx) if loads is None else loads)
    for slot, node_id in places(tx).items():
        made.put(slot, node_id, movable=movable is None or slot in movable)
    return made


def moves(tx: Transaction, service: Service, excluded: Sequence[str] = ()) -> tuple[int, Counter[str]]:
    """Make all moves, and return their number and the resulting number of tasks on each node."""
    now = places(tx)
    loads = Counter(now.values())
    made = layout(tx, service, loads=loads)
    count = 0
    while (move := made.next_move(excluded)) is not None:
        made.put(move.slot, move.node_id, former=now[move.slot])
        loads.subtract([now[move.slot]])
        loads.update([move.node_id])
        assert made.is_better(move.slot)
        made.put(move.slot, move.node_id, movable=True)
        now[move.slot] = move.node_id
        count += 1
        assert count <= len(now), "no task is moved twice"
    return count, Counter(now.values())
