"""Measures what one small change costs a leader, for example the end of one task in a cluster with 100,000 tasks.

`python -m benchmarks.changes [--nodes 10000] [--tasks 100000]` prints the CPU time of each change in milliseconds, as
JSON. The time includes the work of all controllers until none has more to do.
"""

import argparse
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import count

from benchmarks.report import publish, summary
from benchmarks.store import filled
from core.ids import new_id
from core.interpreter import tune_interpreter
from core.model import (
    Node,
    NodeState,
    ResourceRequirements,
    Resources,
    Service,
    ServiceSpec,
    TaskState,
    TaskStatus,
)
from manager.controllers import new_controllers
from manager.state.controller_runner import ControllerRunner
from manager.state.store import Store, Transaction, encode_entry
from manager.transactions.services import create_service, update_service

ROUNDS = 5
_NOW = 1_800_000_000 * 10**9
_MEMORY = count(2**20)


class Leader:
    """A store, and controllers that have processed all of it."""

    def __init__(self, store: Store) -> None:
        self.store = store
        self._runner = ControllerRunner(new_controllers(new_id, lambda node_id: False))
        self.change(lambda tx: None)

    def change(self, decide: Callable[[Transaction], object]) -> None:
        """Make a change, and run the controllers until they have no work left."""
        transaction = self.store.transaction()
        decide(transaction)
        events = transaction.events_since(0)
        while True:
            wake_up = self._runner.run_turn(transaction, events, _NOW)
            changes = transaction.changes()
            transaction.rollback()
            if changes:
                entry = encode_entry(changes, _NOW, self.store.spec)
                request_id = str(self.store.index).encode()
                self.store.expect(request_id, changes, _NOW)
                self.store.apply(self.store.index + 1, request_id, entry)
            if self._runner.started and (wake_up is None or wake_up > _NOW):
                return
            transaction, events = self.store.transaction(), ()


def scale(tx: Transaction, service: Service) -> None:
    spec = replace(service.spec, replicas=(service.spec.replicas or 0) + 1)
    update_service(tx, service.id, service.meta.version, spec, _NOW)


def end_task(tx: Transaction, service: Service) -> None:
    task = next(task for task in tx.tasks_of_service(service.id) if task.status.state is TaskState.RUNNING)
    tx.update(replace(task, status=TaskStatus(_NOW, TaskState.FAILED, err="exit code 1")))


def lose_node(tx: Transaction, service: Service) -> None:
    node = _ready_node(tx)
    tx.update(replace(node, status=replace(node.status, state=NodeState.DOWN)))


def label_node(tx: Transaction, service: Service) -> None:
    node = _ready_node(tx)
    tx.update(replace(node, spec=replace(node.spec, labels=frozendict({"disk": new_id()}))))


def add_service(tx: Transaction, service: Service) -> None:
    """Create a service whose requirements no other service has."""
    service_id, memory = new_id(), next(_MEMORY)
    resources = ResourceRequirements(reservations=Resources(memory_bytes=memory))
    spec = ServiceSpec(name=service_id, task=replace(service.spec.task, resources=resources))
    create_service(tx, service_id, spec, _NOW)


CHANGES: dict[str, Callable[[Transaction, Service], None]] = {
    "scale a service by one": scale,
    "a task ends": end_task,
    "a node goes down": lose_node,
    "a node gets a label": label_node,
    "a service is created": add_service,
}


def _ready_node(tx: Transaction) -> Node:
    return next(node for node in tx.nodes() if node.status.state is NodeState.READY)


def measure(leader: Leader, name: str) -> dict[str, float]:
    taken = []
    services = iter(list(leader.store.services()))
    for _ in range(ROUNDS):
        service = next(services)
        begin = time.process_time()
        leader.change(lambda tx, service=service: CHANGES[name](tx, service))  # type: ignore[misc]
        taken.append(1000 * (time.process_time() - begin))
    return summary(taken)


def main(arguments: Sequence[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--tasks", type=int, default=100_000)
    parser.add_argument("--nodes", type=int, default=10_000)
    given = parser.parse_args(arguments)
    tune_interpreter()
    leader = Leader(filled(given.nodes, given.tasks))
    taken = {name: measure(leader, name) for name in CHANGES}
    publish("changes", {"nodes": given.nodes, "tasks": given.tasks, "ms": taken})


if __name__ == "__main__":
    main()
