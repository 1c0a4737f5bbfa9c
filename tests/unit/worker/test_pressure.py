"""When a node reports that it lacks disk space, inodes or memory."""

import asyncio
from pathlib import Path
from types import SimpleNamespace

import psutil
import pytest

from core.linux.filesystems import Space, Usage
from core.model import Shortage, TaskState
from tests.support.data.tasks import make_task
from tests.unit.worker.test_agent import open_session, state
from worker import pressure
from worker.node_watch import PERIOD
from worker.pressure import HOLD_SECONDS, Pressure

MB, GB = 1 << 20, 1 << 30


class Machine:
    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now = 0.0
        self.usage = {kind: Usage(GB, GB) for kind in Shortage}
        monkeypatch.setattr(pressure, "space_of", self._space)
        monkeypatch.setattr(psutil, "virtual_memory", self._memory)
        self.shortages = Pressure(lambda: [Path("/")], lambda: self.now).shortages

    def _space(self, path: Path) -> Space:
        return Space(self.usage[Shortage.DISK], self.usage[Shortage.INODES])

    def _memory(self) -> SimpleNamespace:
        memory = self.usage[Shortage.MEMORY]
        return SimpleNamespace(total=memory.used + memory.free, available=memory.free)


@pytest.mark.parametrize(
    ("kind", "usage", "is_short"),
    [
        (Shortage.DISK, Usage(20 * GB, GB), True),
        (Shortage.DISK, Usage(9 * GB, GB), False),
        (Shortage.DISK, Usage(990 * GB, 10 * GB), False),
        (Shortage.INODES, Usage(99_000, 1_000), True),
        (Shortage.INODES, Usage(0, 0), False),
        (Shortage.MEMORY, Usage(4 * GB, 100 * MB), True),
        (Shortage.MEMORY, Usage(900 * MB, 100 * MB), False),
        (Shortage.MEMORY, Usage(63 * GB, GB), False),
    ],
)
def test_shortage_needs_a_small_share_and_a_small_amount(monkeypatch, kind: Shortage, usage: Usage, is_short: bool):
    machine = Machine(monkeypatch)
    machine.usage[kind] = usage
    assert machine.shortages() == (kind,) * is_short


def test_shortage_does_not_flap(monkeypatch):
    machine = Machine(monkeypatch)

    def lacks_memory(free: int, after: float) -> bool:
        machine.now += after
        machine.usage[Shortage.MEMORY] = Usage((1000 - free) * MB, free * MB)
        return machine.shortages() == (Shortage.MEMORY,)

    assert not lacks_memory(60, after=0)
    assert lacks_memory(40, after=1)
    assert lacks_memory(500, after=HOLD_SECONDS - 1)
    assert lacks_memory(60, after=HOLD_SECONDS)
    assert not lacks_memory(80, after=HOLD_SECONDS)
    assert not lacks_memory(60, after=1)


async def test_failure_reports_a_new_shortage_at_once_and_the_node_registers_only_once(cluster, executor, start_agent):
    shortages: list[str] = []
    start_agent(shortages=lambda: tuple(shortages))
    session = await open_session(cluster)
    session.complete(make_task())
    await session.until(lambda s: state(s) == TaskState.RUNNING)
    shortages.append(Shortage.DISK)
    executor.exit("task-1", 1)
    async with asyncio.timeout(PERIOD / 2):
        again = await open_session(cluster)
    assert again.received[0].register.description.shortages == ["disk"]
    again.complete(make_task())
    await again.until(lambda s: state(s) == TaskState.FAILED)
    assert again.statuses()["task-1"].shortage == "disk"
    await asyncio.sleep(10 * PERIOD)
    assert not again.cancelled
