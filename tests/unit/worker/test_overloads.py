"""Which service a node names when it runs out of memory or process ids, or when its CPUs are saturated."""

import os
from collections import Counter
from dataclasses import replace
from itertools import groupby
from types import SimpleNamespace

import pytest

from core.clock import SECOND
from core.model import ContainerSpec, Overload, ResourceRequirements, Resources, RunOptions, Shortage, Task, TaskSpec
from core.model.status import CPU
from tests.unit.worker.agents import open_session
from worker.usage import overloads
from worker.usage.counters import Counters
from worker.usage.overloads import Overloads
from worker.usage.sample import Machine, Sample, TaskCounters

TOTAL = 1000
STEP = 20
MEMORY, PIDS = Shortage.MEMORY, Shortage.PIDS


def limited(**limits: int) -> TaskSpec:
    return TaskSpec(resources=ResourceRequirements(limits=Resources(**limits)))


class Node:
    """Has two CPUs, and TOTAL bytes and process ids. It is its own meter."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now = 1000.0
        self.shortages: tuple[str, ...] = ()
        self.busy = 0.0
        self.load = 0.0
        self.specs: dict[str, TaskSpec] = {}
        self.samples = 0
        self._shares: dict[str, float] = {}
        self._cpu = 0.0
        self._task_cpu = Counter[str]()
        monkeypatch.setattr(overloads, "read_machine", self._machine)
        monkeypatch.setattr(overloads, "time", SimpleNamespace(monotonic=lambda: self.now))
        monkeypatch.setattr(os, "getloadavg", lambda: (0.0, self.load, 0.0))
        self._overloads = Overloads(self, SimpleNamespace(totals={MEMORY: TOTAL, PIDS: TOTAL}))

    async def run(self, seconds: int, **shares: float) -> list[tuple[Overload, ...]]:
        """Let tasks such as `web_1` take shares of all resources. Return the reports, without repetitions."""
        self._shares = shares
        reports = []
        for _ in range(seconds // STEP):
            self.now += STEP
            self._cpu += 2 * self.busy * STEP
            self._task_cpu.update({name: round(2 * share * STEP * SECOND) for name, share in shares.items()})
            reports.append(await self._overloads.measure(self.shortages))
        return [report for report, _ in groupby(reports)]

    async def sample(self) -> Sample:
        self.samples += 1
        tasks = []
        for name, share in self._shares.items():
            service, _, _ = name.partition("_")
            task = Task(name, service_id=service, spec=self.specs.get(service, TaskSpec()))
            amount = round(share * TOTAL)
            counters = Counters(cpu=self._task_cpu[name], memory=amount + 50, inactive_file=50, processes=amount)
            tasks.append(TaskCounters(task, name, 0, counters))
        return Sample(self.now, self._machine(), tuple(tasks), len(tasks), Resources())

    def _machine(self) -> Machine:
        return Machine(2, self._cpu, 0, TOTAL)


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch) -> Node:
    return Node(monkeypatch)


@pytest.mark.parametrize("kind", [MEMORY, PIDS])
async def test_shortage_names_the_service_whose_tasks_together_take_most_until_it_ends(node: Node, kind: str):
    node.shortages = (kind,)
    assert await node.run(STEP, db=0.35, web_1=0.2, web_2=0.2) == [(Overload(kind, "web", 400, TOTAL),)]
    node.shortages = ()
    assert await node.run(STEP, db=0.35) == [()]
    node.shortages = (kind,)
    assert await node.run(STEP, db=0.35) == [(Overload(kind, "db", 350, TOTAL),)]


@pytest.mark.parametrize(
    ("kind", "spec", "named"),
    [
        (MEMORY, limited(memory_bytes=900), ""),
        (MEMORY, limited(pids=900), "db"),
        (PIDS, limited(pids=900), ""),
        (PIDS, limited(nano_cpus=SECOND), "db"),
        (CPU, limited(nano_cpus=2 * SECOND), ""),
        (CPU, TaskSpec(ContainerSpec(run_options=RunOptions(cpu_quota=200_000))), ""),
        (CPU, limited(memory_bytes=900), "db"),
    ],
)
async def test_service_with_a_limit_or_a_small_share_is_not_named(node: Node, kind: str, spec: TaskSpec, named: str):
    node.specs["db"] = spec
    if kind == CPU:
        node.busy, node.load = 1.0, 8.0
    else:
        node.shortages = (kind,)
    (overload,) = (await node.run(600, db=0.7, web=0.2))[-1]
    assert (overload.resource, overload.service_id) == (kind, named)


async def test_report_stays_while_shares_vary(node: Node):
    node.shortages = (MEMORY,)
    first = await node.run(STEP, db=0.45, web=0.4)
    for _ in range(20):
        assert await node.run(600, db=0.3, web=0.6) == first
        assert await node.run(100, db=0.1, web=0.4) == first
        assert await node.run(600, db=0.6, web=0.2) == first


async def test_much_larger_share_is_reported_at_once_and_a_killed_service_stays_named_for_a_while(node: Node):
    node.shortages = (MEMORY,)
    assert await node.run(60, web=0.1) == [(Overload(MEMORY),)]
    named = (Overload(MEMORY, "web", 700, TOTAL),)
    assert await node.run(60, db=0.25, web=0.7) == [named]
    assert await node.run(280, db=0.25) == [named]
    assert await node.run(600, db=0.25) == [(Overload(MEMORY, "db", 250, TOTAL),)]


@pytest.mark.parametrize(("busy", "load"), [(1.0, 2.5), (0.5, 20.0)], ids=["few wait", "they wait for a disk"])
async def test_node_without_overload_reads_no_counters_of_tasks(node: Node, busy: float, load: float):
    node.shortages = (Shortage.DISK,)
    node.busy, node.load = busy, load
    assert await node.run(7200, web=busy) == [()]
    assert node.samples == 0


async def test_saturated_cpus_are_reported_after_five_minutes_and_as_prolonged_after_an_hour(node: Node):
    node.busy, node.load = 1.0, 8.0
    assert await node.run(300, web=0.9) == [()]
    named = Overload(CPU, "web", 1_800_000_000, 2 * SECOND)
    assert await node.run(3500, web=0.9) == [(), (named,)]
    node.busy, node.load = 0.8, 2.5
    assert await node.run(7200, web=0.7) == [(named,), (replace(named, is_prolonged=True),)]
    node.busy = 0.1
    assert (await node.run(120, web=0.1))[-1] == ()


async def test_hour_counts_from_the_naming_of_the_service(node: Node):
    node.busy, node.load = 1.0, 8.0
    await node.run(7200, build=0.9)
    (overload,) = (await node.run(1800, web=0.9))[-1]
    assert (overload.service_id, overload.is_prolonged) == ("web", False)


async def test_measurement_does_not_fail_if_no_thread_can_start(node: Node):
    async def fail() -> Sample:
        raise RuntimeError("can't start new thread")

    node.shortages = (PIDS,)
    first = await node.run(STEP, web=0.9)
    node.sample = fail
    assert await node.run(STEP, web=0.9) == first


async def test_node_registers_a_shortage_together_with_its_overload(cluster, start_agent):
    async def measure(shortages) -> tuple[Overload, ...]:
        return tuple(Overload(kind, "web", 700, TOTAL) for kind in shortages)

    start_agent(shortages=lambda: (PIDS,), overloads=measure)
    session = await open_session(cluster)
    (overload,) = session.received[0].register.description.overloads
    assert (overload.resource, overload.service_id, overload.used) == ("pids", "web", 700)
