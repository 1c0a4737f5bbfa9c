"""Measures the CPU time that the scheduler needs to assign all pending tasks of a cluster.

`python -m benchmarks.scheduler [--only NAME]... [--rounds N]` prints JSON. `decided_s` is the time of the scheduler and
its transactions. `committed_s` is the time to encode and apply the log entries. `total_s` is the sum of both. All three
are medians of N rounds. `yardstick_us` is the CPU time of a fixed computation. If it is higher than usual, the machine
was busy and all figures are too high.
"""

import argparse
import statistics
import time
import timeit
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from benchmarks.report import publish, report_progress
from core.interpreter import tune_interpreter
from core.model import (
    Node,
    NodeDescription,
    NodeState,
    NodeStatus,
    Placement,
    Platform,
    Resources,
    Task,
    TaskSpec,
    TaskState,
    TaskStatus,
)
from manager.scheduler import Scheduler
from manager.state.controller_runner import ControllerRunner
from manager.state.store import Commit, Store, encode_entry


@dataclass(frozen=True)
class Shape:
    """The size of a measured cluster."""

    nodes: int
    services: int
    replicas: int
    """The number of replicas of each service."""
    constraints: tuple[str, ...] = ()

    @property
    def tasks(self) -> int:
        return self.services * self.replicas


CONSTRAINT = ("node.hostname!=host3",)
SHAPES = {
    "1k nodes, 1k services of one task": Shape(1_000, 1_000, 1),
    "1k nodes, 10k services of one task": Shape(1_000, 10_000, 1),
    "1k nodes, 100k services of one task": Shape(1_000, 100_000, 1),
    "1k nodes, 1k services of one task, with a constraint": Shape(1_000, 1_000, 1, CONSTRAINT),
    "1k nodes, 10k services of one task, with a constraint": Shape(1_000, 10_000, 1, CONSTRAINT),
    "1k nodes, 100k services of one task, with a constraint": Shape(1_000, 100_000, 1, CONSTRAINT),
    "5k nodes, 10k services of one task": Shape(5_000, 10_000, 1),
    "10k nodes, 10k services of one task": Shape(10_000, 10_000, 1),
    "1k nodes, one service of 10k": Shape(1_000, 1, 10_000),
    "5k nodes, one service of 10k": Shape(5_000, 1, 10_000),
    "10k nodes, one service of 10k": Shape(10_000, 1, 10_000),
    "1k nodes, 100 services of 10": Shape(1_000, 100, 10),
}


class Bench:
    """A store with ready nodes and pending tasks, and a scheduler."""

    def __init__(self, shape: Shape) -> None:
        self._store = Store()
        self._seen = 0
        self._runner = ControllerRunner([Scheduler(lambda node_id: False)])
        self._entries = 0
        self.decided = self.committed = 0.0
        transaction = self._store.transaction()
        for number in range(shape.nodes):
            transaction.create(_node(number))
        placement = Placement(constraints=shape.constraints) if shape.constraints else None
        for service in range(shape.services):
            spec = TaskSpec(placement=placement)
            for replica in range(shape.replicas):
                transaction.create(_task(f"service{service}", replica + 1, spec))
        changes = transaction.changes()
        transaction.rollback()
        self._store.expect(b"setup", changes, 0)
        self._store.apply(1, b"setup", b"")
        self._store.watch(self._take)

    def run(self) -> None:
        while self._turn():
            continue

    def assigned(self) -> int:
        """Return the number of assigned tasks. Raise AssertionError if `_take` has counted a different number."""
        found = sum(task.status.state is TaskState.ASSIGNED for task in self._store.tasks())
        assert found == self._seen
        return found

    def _turn(self) -> bool:
        """Run the scheduler once, and commit its changes. Return whether to run it again."""
        begin = time.process_time()
        transaction = self._store.transaction()
        wake_up = self._runner.run_turn(transaction, (), 0)
        decided = time.process_time()
        changes = transaction.changes()
        self._entries += 1
        request_id = self._entries.to_bytes(8, "big")
        entry = encode_entry(changes, 0, self._store.spec)
        transaction.rollback()
        self._store.expect(request_id, changes, 0)
        self._store.apply(self._store.index + 1, request_id, entry)
        self.decided += decided - begin
        self.committed += time.process_time() - decided
        return wake_up is not None or bool(changes)

    def _take(self, commit: Commit) -> None:
        self._seen += len(commit.events)


def _node(number: int) -> Node:
    description = NodeDescription(f"host{number}", Platform("x86_64", "linux"), Resources(64 * 10**9, 2**38))
    return Node(id=f"node{number}", description=description, status=NodeStatus(NodeState.READY))


def _task(service_id: str, slot: int, spec: TaskSpec) -> Task:
    status = TaskStatus(state=TaskState.PENDING)
    return Task(id=f"{service_id}.{slot}", service_id=service_id, slot=slot, spec=spec, status=status)


def measure(shape: Shape, rounds: int) -> dict[str, Any]:
    decided, committed = [], []
    for _ in range(rounds):
        bench = Bench(shape)
        bench.run()
        if bench.assigned() != shape.tasks:
            raise AssertionError(f"{bench.assigned()} of {shape.tasks} tasks were assigned")
        decided.append(bench.decided)
        committed.append(bench.committed)
    total = statistics.median(map(sum, zip(decided, committed, strict=True)))
    return {
        "tasks": shape.tasks,
        "decided_s": round(statistics.median(decided), 4),
        "committed_s": round(statistics.median(committed), 4),
        "total_s": round(total, 4),
        "total_us_per_task": round(total / shape.tasks * 1e6, 1),
        "yardstick_us": yardstick(),
    }


def yardstick() -> float:
    """Return the median CPU time of a fixed computation, in microseconds."""
    times = timeit.repeat(
        lambda: {str(number): number for number in range(1000)}, time.process_time, number=1, repeat=99
    )
    return round(statistics.median(times) * 1e6, 1)


def main(arguments: Sequence[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", action="append", choices=SHAPES, help="a cluster to measure; default: all")
    parser.add_argument("--rounds", type=int, default=5)
    given = parser.parse_args(arguments)
    tune_interpreter()
    results = {}
    for name in given.only or list(SHAPES):
        report_progress(name)
        results[name] = measure(SHAPES[name], given.rounds)
    publish("scheduler", results)


if __name__ == "__main__":
    main()
