"""The memory watch on a simulated node of 1,000 MiB, whose files of /proc and cgroup v2 are in a folder."""

import asyncio
import threading
from collections import Counter
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from core.linux import cgroups, kernel_log, priority
from core.linux.inotify import NewEntries
from core.model import ContainerSpec, ContainerStatus, ResourceRequirements, Resources, TaskSpec
from core.settings.routes import ROUTER_RUNTIME
from tests.support.data.tasks import make_task
from worker.eviction import kernel, watch
from worker.executor.machine import Observed

BUILD = "system.slice:docker:step"
OUTSIDER = "mysql.service"


def write(path: Path, text: object) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)  # ext4 writes a truncated file to the disk at once
    path.write_text(str(text))


class Node:
    """The system takes 200 MiB. `sizes` has the MiB of each cgroup in system.slice, which has one process."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.sizes: dict[str, int] = {}
        self.managers: dict[str, SimpleNamespace] = {}
        self.ended: list[str] = []
        self.evictions = Counter[str]()
        self.log: list[bytes] = []
        self.now = self.stalled = self.swap = self.reports = 0

    def start(self, entries: NewEntries) -> None:
        self._write()
        memory = kernel.NodeMemory(self.folder)
        self.watch = watch.MemoryWatch(self.managers.values, self.evictions, self._report, memory, entries)

    def add(self, name: str, size: int = 0, **fields) -> None:
        self.sizes[name] = size
        pid = len(self.sizes)
        write(self.folder / f"{pid}/cgroup", f"0::/system.slice/{name}")
        write(self.folder / f"{pid}/oom_score_adj", 0)
        write(self.folder / f"system.slice/{name}/cgroup.procs", pid)
        if name not in (BUILD, OUTSIDER):
            task = replace(make_task(name), service_id=name, service_name=name, **fields)
            controller = SimpleNamespace(observed=Observed(ContainerStatus(name, pid)))
            self.managers[name] = SimpleNamespace(task=task, controller=controller, evicted_memory=0)
        self.wait(1)

    def grow(self, name: str, size: int) -> None:
        while self.sizes[name] < size:
            self.sizes[name] += 10
            self.wait(1)

    def wait(self, seconds: int, is_stalled: bool = False) -> None:
        step = 1 if seconds < 100 else 50
        for _ in range(0, seconds, step):
            self.now += step
            self.stalled += step * is_stalled
            self._write()
            self.watch.check()

    def kernel_kills(self, name: str, size: int, cause: str = "global_oom") -> None:
        self.sizes[name] -= size
        record = f"6,{len(self.log) + 1},5,-;oom-kill:mems_allowed=0,{cause},task_memcg=/system.slice/{name},task=dd"
        self.log.append(record.encode())
        self.wait(3)

    def score(self, name: str) -> int:
        return int((self.folder / f"{list(self.sizes).index(name) + 1}/oom_score_adj").read_text())

    def end(self, cgroup: cgroups.Cgroup) -> None:
        self.ended.append(Path(cgroup.path).name)
        self.sizes[self.ended[-1]] = 0

    def _report(self) -> None:
        self.reports += 1

    def _write(self) -> None:
        sizes = {"MemTotal": 1000, "MemAvailable": 800 - sum(self.sizes.values())}
        sizes |= {"SwapTotal": self.swap, "SwapFree": self.swap}
        write(self.folder / "meminfo", "".join(f"{name}:  {size << 10} kB\n" for name, size in sizes.items()))
        write(self.folder / "pressure/memory", f"some avg10=0 total=0\nfull avg10=0 total={self.stalled}000000\n")
        write(self.folder / "vmstat", f"oom_kill {len(self.log)}\n")
        for name, size in self.sizes.items():
            write(self.folder / f"system.slice/{name}/memory.stat", f"anon {size << 20}\nfile {self.now << 20}\n")


@pytest.fixture
def node(tmp_path, monkeypatch):
    """A node on which a shop has used 450 MiB for long."""
    found = Node(tmp_path)
    monkeypatch.setattr(cgroups, "ROOT", tmp_path)
    monkeypatch.setattr(cgroups, "layout", lambda: cgroups.Layout.V2)
    monkeypatch.setattr(cgroups.Cgroup, "kill", lambda cgroup: found.end(cgroup))
    monkeypatch.setattr(priority, "_PROCESSES", tmp_path)
    monkeypatch.setattr(kernel_log, "_records", lambda: found.log)
    monkeypatch.setattr(kernel, "time", SimpleNamespace(monotonic=lambda: found.now))
    monkeypatch.setattr(cgroups, "_PROCESSES", tmp_path)
    with closing(NewEntries()) as entries:
        found.start(entries)
        found.add("shop", 450)
        found.wait(700)
        yield found


def fill(node: Node, name: str = "pool", **fields) -> None:
    """Let a new cgroup take all but 20 MiB."""
    node.add(name, **fields)
    node.grow(name, 780 - sum(node.sizes.values()))


def test_stall_ends_the_task_that_has_grown_and_not_the_largest(node):
    fill(node)
    node.wait(90, is_stalled=True)
    assert (node.ended, node.evictions, node.managers["pool"].evicted_memory) == (["pool"], {"pool": 1}, 330 << 20)


def test_victim_has_time_to_return_its_memory_also_after_a_slow_kill(node):
    def end_slowly(cgroup: cgroups.Cgroup) -> None:
        node.ended.append(cgroup.path)
        node.now += 20
        node.stalled += 20

    node.end = end_slowly
    fill(node)
    node.wait(9, is_stalled=True)
    assert len(node.ended) == 1


def test_full_but_calm_node_is_left_alone(node):
    fill(node)
    node.wait(1800)
    assert (node.ended, node.reports) == ([], 0)


def test_database_that_waits_for_the_page_cache_is_left_alone(node):
    node.grow("shop", 700)
    node.wait(1800, is_stalled=True)
    assert node.ended == []


def test_build_goes_first_and_then_an_unproved_task(node):
    node.add("new", 50, is_unproved=True)
    node.add(BUILD, 40)
    node.add("pool")
    for size in (240, 280, 330):
        node.grow("pool", size)
        node.wait(12, is_stalled=True)
    assert node.ended == [BUILD, "new", "pool"]


@pytest.mark.parametrize(
    ("name", "spec"),
    [
        (OUTSIDER, TaskSpec()),
        ("router", TaskSpec(runtime=ROUTER_RUNTIME)),
        ("protected", TaskSpec(container=ContainerSpec(oom_score_adj=-1))),
        ("reserved", TaskSpec(resources=ResourceRequirements(reservations=Resources(memory_bytes=400 << 20)))),
    ],
)
def test_node_only_reports_if_it_may_not_end_what_has_grown(node, name, spec):
    node.grow("shop", 550)
    fill(node, name, spec=spec)
    node.wait(90, is_stalled=True)
    assert node.reports
    assert node.ended == []


def test_node_with_free_swap_gets_time_to_swap(node):
    node.swap = 1000
    fill(node)
    node.wait(40, is_stalled=True)
    assert node.ended == []
    node.wait(30, is_stalled=True)
    assert node.ended == ["pool"]


def test_slow_leak_ends_only_after_a_long_stall(node):
    node.grow("shop", 780)
    node.wait(700)
    node.wait(40, is_stalled=True)
    assert node.ended == []
    node.wait(30, is_stalled=True)
    assert node.ended == ["shop"]


@pytest.mark.parametrize(
    ("victim", "size", "cause", "ended"),
    [
        ("pool", 10, "global_oom", ["pool"]),
        ("shop", 450, "global_oom", ["pool"]),
        ("pool", 300, "global_oom", []),
        ("pool", 10, "oom_memcg=/system.slice/pool", []),
    ],
)
def test_kill_by_the_kernel_ends_a_culprit_that_keeps_the_nodes_memory(node, victim, size, cause, ended):
    fill(node)
    node.kernel_kills(victim, size, cause)
    assert node.ended == ended


def test_new_build_step_is_the_kernels_first_victim_and_no_task_follows_it(node):
    node.grow("shop", 750)
    node.add(BUILD)
    assert node.score(BUILD) == 1000
    node.kernel_kills(BUILD, 0)
    assert node.ended == []


def test_task_is_the_kernels_first_victim_only_while_it_takes_the_last_memory(node):
    fill(node)
    assert (node.score("shop"), node.score("pool")) == (0, 500)
    node.wait(61)
    assert node.score("pool") == 0


async def test_thread_ends_with_the_watch():
    def threads() -> int:
        return sum(thread.name.startswith("memory_") for thread in threading.enumerate())

    watching = asyncio.create_task(watch.watch_memory(list, Counter(), list))
    await asyncio.sleep(0)
    assert threads() == 1
    watching.cancel()
    await asyncio.wait([watching])
    assert threads() == 0
