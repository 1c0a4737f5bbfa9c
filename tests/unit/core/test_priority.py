"""This file uses copies of /proc and /sys. tests/e2e/native/test_emulated_debian.py has the real kernel and systemd."""

import asyncio
import os
from pathlib import Path

import pytest

from core.linux import cgroups, priority, systemd
from worker.programs import started

MIB = 2**20


def write(file: Path, text: object) -> Path:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(f"{text}\n")
    return file


@pytest.mark.parametrize(("before", "after"), [(0, -500), (-900, -900), (100, 100)])
def test_oom_score_is_lowered_unless_an_admin_has_set_one(tmp_path, monkeypatch, before, after):
    monkeypatch.setattr(priority, "_PROCESSES", tmp_path)
    scores = [write(tmp_path / pid / "oom_score_adj", before) for pid in ("7", "8")]
    write(tmp_path / "7/task/7/children", "8 9")  # 9 has ended
    priority.protect_from_oom_killer(7)
    assert [int(file.read_text()) for file in scores] == [after, after]


@pytest.mark.parametrize(("before", "after"), [(-500, 0), (100, 100)])
def test_child_loses_only_a_negative_oom_score(tmp_path, monkeypatch, before, after):
    monkeypatch.setattr(priority, "_PROCESSES", tmp_path)
    monkeypatch.setattr(priority, "remove_cpu_priority", lambda pid: None)
    score = write(tmp_path / "7/oom_score_adj", before)
    priority.remove_protection(7)
    assert int(score.read_text()) == after


@pytest.mark.root
@pytest.mark.parametrize(("is_protected", "niceness"), [(False, 0), (True, -10)])
async def test_program_inherits_the_cpu_priority_only_if_it_is_protected(is_protected, niceness):
    before = os.getpriority(os.PRIO_PROCESS, 0)
    os.setpriority(os.PRIO_PROCESS, 0, -10)
    try:
        async with started(("sh", "-c", "echo $$; exec cat"), grace=1, is_protected=is_protected) as program:
            pid = int(await asyncio.wait_for(program.stdout.readline(), 60))
            assert os.getpriority(os.PRIO_PROCESS, pid) == niceness
    finally:
        os.setpriority(os.PRIO_PROCESS, 0, before)


@pytest.fixture
def calls(tmp_path, monkeypatch) -> Path:
    """Return the file to which a substitute for systemctl appends its arguments."""
    write(tmp_path / "systemctl", f'#!/bin/sh\necho "$@" >> {tmp_path}/calls').chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr(systemd, "_CGROUPS", tmp_path)
    monkeypatch.setattr(systemd, "_PROCESSES", tmp_path)
    write(tmp_path / "self/cgroup", "0::/system.slice/pyswarm.service")
    (tmp_path / "calls").touch()
    return tmp_path / "calls"


@pytest.mark.parametrize(("present", "is_raised"), [(0, True), (512 * MIB, False), ("max", False)])
def test_minimum_of_the_slice_is_raised_but_never_lowered(tmp_path, calls, present, is_raised):
    write(tmp_path / "system.slice/memory.min", present)
    write(tmp_path / "system.slice/pyswarm.service/memory.min", 128 * MIB)
    systemd.reserve_daemon_memory()
    assert calls.read_text() == f"set-property --runtime system.slice MemoryMin={224 * MIB}\n" * is_raised


@pytest.mark.parametrize(
    ("group", "is_changed"),
    [
        ("system.slice/run-r1.scope", True),
        ("system.slice/pyswarm.service", False),
        ("user.slice/session-1.scope", False),
    ],
)
def test_only_a_scope_of_the_relay_itself_is_changed(tmp_path, calls, group, is_changed):
    write(tmp_path / "7/cgroup", f"0::/{group}")
    systemd.reserve_for_relay(7)
    assert ("run-r1.scope CPUWeight=500" in calls.read_text()) == is_changed
    assert len(calls.read_text().splitlines()) == is_changed


@pytest.mark.parametrize(("unit", "is_changed"), [("docker-c0ffee.scope", True), ("ssh.service", False)])
def test_only_the_scope_of_the_router_gets_its_minimum(tmp_path, calls, unit, is_changed):
    write(tmp_path / "7/cgroup", f"0::/system.slice/{unit}")
    systemd.reserve_for_router(7, "c0ffee")
    assert calls.read_text() == f"set-property --runtime {unit} MemoryMin={64 * MIB}\n" * is_changed


@pytest.mark.parametrize(("before", "after"), [(0, 64 * MIB), (512 * MIB, 512 * MIB)])
def test_router_without_a_scope_also_raises_the_minimum_of_its_parent(tmp_path, calls, before, after):
    write(tmp_path / "7/cgroup", "0::/pyswarm/c0ffee")
    own = write(tmp_path / "pyswarm/c0ffee/memory.min", 0)
    parent = write(tmp_path / "pyswarm/memory.min", before)
    systemd.reserve_for_router(7, "c0ffee")
    assert (int(own.read_text()), int(parent.read_text()), calls.read_text()) == (64 * MIB, after, "")


@pytest.mark.parametrize(("before", "after"), [("max", 8000), (50, 50)])
def test_native_tasks_leave_process_ids_to_the_host_unless_they_have_a_limit(tmp_path, monkeypatch, before, after):
    monkeypatch.setattr(cgroups, "ROOT", tmp_path)
    monkeypatch.setattr("core.linux.pids._PROC", tmp_path)
    monkeypatch.setattr(cgroups, "layout", lambda: cgroups.Layout.V2)
    write(tmp_path / "sys/kernel/pid_max", 32768)
    write(tmp_path / "sys/kernel/threads-max", 10000)
    limit = write(tmp_path / "pyswarm/pids.max", before)
    cgroups.Cgroup("/pyswarm/container").parent.limit_pids()
    assert int(limit.read_text()) == after
