"""When a node reports that it lacks disk space, inodes, memory or process ids."""

import asyncio
from pathlib import Path

import pytest

from core.linux import pids
from core.linux.filesystems import Space, Usage
from core.linux.memory import Memory
from core.model import Shortage, TaskState
from tests.support.data.tasks import make_task
from tests.unit.worker.agents import open_session, reported_state
from worker import pressure
from worker.node_watch import PERIOD
from worker.pressure import HOLD_SECONDS, Pressure

MB, GB = 1 << 20, 1 << 30


class Machine:
    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now = 0.0
        self.usage = {kind: Usage(GB, GB) for kind in Shortage}
        monkeypatch.setattr(pressure, "space_of", self._space)
        monkeypatch.setattr(pressure, "read_memory", self._memory)
        monkeypatch.setattr(pressure, "pid_usage", lambda cgroup: self.usage[Shortage.PIDS])
        self.shortages = Pressure(lambda: [Path("/")], lambda: self.now).shortages

    def _space(self, path: Path) -> Space:
        return Space(self.usage[Shortage.DISK], self.usage[Shortage.INODES])

    def _memory(self) -> Memory:
        memory = self.usage[Shortage.MEMORY]
        return Memory(total=memory.used + memory.free, available=memory.free)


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
        (Shortage.PIDS, Usage(32_000, 768), True),
        (Shortage.PIDS, Usage(100, 900), False),
        (Shortage.PIDS, Usage(4_000_000, 100_000), False),
    ],
)
def test_shortage_needs_a_small_share_and_a_small_amount(monkeypatch, kind: Shortage, usage: Usage, is_short: bool):
    machine = Machine(monkeypatch)
    machine.usage[kind] = usage
    assert machine.shortages() == (kind,) * is_short


@pytest.mark.parametrize(
    ("folder", "limit", "expected"),
    [
        ("pyswarm", "800", Usage(790, 10)),
        ("pids/pyswarm", "800", Usage(790, 10)),
        ("pyswarm", "700", Usage(790, 0)),
        ("pyswarm", "max", Usage(900, 100)),
        ("pyswarm", "5000", Usage(900, 100)),
        ("other", "800", Usage(900, 100)),
    ],
)
def test_the_tighter_limit_of_process_ids_counts(tmp_path, monkeypatch, folder: str, limit: str, expected: Usage):
    files = {
        "loadavg": "0.10 0.20 0.30 2/900 4711",
        "sys/kernel/pid_max": "32768",
        "sys/kernel/threads-max": "1000",
        f"{folder}/pids.max": limit,
        f"{folder}/pids.current": "790",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    monkeypatch.setattr(pids, "_PROC", tmp_path)
    monkeypatch.setattr(pids, "_CGROUPS", tmp_path)
    assert pids.pid_usage("/pyswarm") == expected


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
    await session.until(lambda s: reported_state(s) == TaskState.RUNNING)
    shortages.append(Shortage.DISK)
    executor.exit("task-1", 1)
    async with asyncio.timeout(PERIOD / 2):
        again = await open_session(cluster)
    assert again.received[0].register.description.shortages == ["disk"]
    again.complete(make_task())
    await again.until(lambda s: reported_state(s) == TaskState.FAILED)
    assert again.statuses()["task-1"].shortage == "disk"
    await asyncio.sleep(10 * PERIOD)
    assert not again.cancelled
