"""The counters of a container from the kernel's files."""

import dataclasses
import shutil

import pytest

from core.clock import SECOND
from tests.support.fakes.kernel_files import CONTAINER, PID, write_v1, write_v2
from worker.usage.counters import Counters, Interface
from worker.usage.reader import CounterReader, RunningContainer, read_machine

EXPECTED = Counters(
    cpu=517_694_000,
    cpu_user=SECOND // 4,
    cpu_system=SECOND * 26 // 100,
    periods=297,
    throttled_periods=12,
    throttled=3 * SECOND,
    memory=31_014_912,
    inactive_file=20_000_000,
    anonymous=118_784,
    cache=29_667_328,
    memory_limit=200 << 20,
    disk_read=8192,
    disk_written=8192,
    processes=2,
    interfaces=(Interface("eth0", 1_252_000, 1, 300_500, 2), Interface("eth1", 500, 0, 0, 0)),
)
RUNNING = RunningContainer(CONTAINER, PID)


def read(folder, container=RUNNING):
    return CounterReader(folder, folder).read([container])


@pytest.mark.parametrize(("write", "cpu"), [(write_v1, 517_694_629), (write_v2, 517_694_000)], ids=["v1", "v2"])
def test_counters_are_the_same_in_both_versions_of_cgroups(tmp_path, write, cpu):
    write(tmp_path)
    assert read(tmp_path) == {CONTAINER: dataclasses.replace(EXPECTED, cpu=cpu)}
    assert EXPECTED.working_set == 11_014_912


@pytest.mark.parametrize(
    ("write", "name", "text"),
    [(write_v1, "memory.limit_in_bytes", "9223372036854771712\n"), (write_v2, "memory.max", "max\n")],
    ids=["v1", "v2"],
)
def test_missing_memory_limit_is_zero(tmp_path, write, name, text):
    write(tmp_path)
    next(tmp_path.rglob(name)).write_text(text)
    assert read(tmp_path)[CONTAINER].memory_limit == 0


def test_container_without_its_own_network_has_no_interfaces(tmp_path):
    write_v2(tmp_path)
    assert read(tmp_path, RunningContainer(CONTAINER, PID, has_own_network=False))[CONTAINER].interfaces == ()


def test_ended_container_is_missing(tmp_path):
    write_v2(tmp_path)
    reader = CounterReader(tmp_path, tmp_path)
    assert reader.read([RUNNING])
    shutil.rmtree(tmp_path / "system.slice")
    assert reader.read([RUNNING]) == {}


def test_process_id_that_belongs_to_another_program_now_is_ignored(tmp_path):
    write_v2(tmp_path)
    assert read(tmp_path, RunningContainer("cd" * 32, PID)) == {}


def test_machine_uses_cpu_time_and_memory():
    machine = read_machine()
    assert machine.cpus >= 1
    assert machine.cpu > 0
    assert 0 < machine.memory < machine.memory_total
