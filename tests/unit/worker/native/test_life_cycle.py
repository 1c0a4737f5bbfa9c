"""The decisions about a native container's life, and the files from which a new daemon continues."""

import asyncio
import json
import os
import signal
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from core.clock import SECOND
from core.linux.cgroups import layout
from core.model import ContainerSpec, HealthCheck, Mount, MountType, PortConfig, Task, TaskSpec
from worker.executor.health_checks import command_of, effective_check
from worker.executor.native import health, process
from worker.executor.native.container import NativeContainer
from worker.executor.native.folder import TaskFolder
from worker.executor.native.health import CheckResult, Health, HealthStatus
from worker.executor.native.lifecycle import Lifecycle
from worker.executor.native.monitor import exit_code_of, runtime_error
from worker.executor.native.process import ProcessId
from worker.executor.native.records import (
    DAMAGED,
    Record,
    State,
    Status,
    read_record,
    read_state,
    write_record,
    write_state,
)
from worker.executor.native.runtime import Runtime, find_runtime, usable_runtimes
from worker.executor.signals import parse_signal
from worker.task_errors import TaskError

CHECK = HealthCheck(("CMD", "true"), interval=30 * SECOND, start_period=10 * SECOND, start_interval=SECOND, retries=2)
TASK = Task(id="t", service_name="web", spec=TaskSpec(container=ContainerSpec(image="web", env=("A=1",))))
RECORD = Record(
    "id",
    TASK,
    "/p/id",
    1,
    "boot",
    "crun",
    "sha256:1",
    {"Cmd": ["sh"]},
    (Path("/a"),),
    (Mount(MountType.BIND, "/s", "/t"),),
)
STATE = State(Status.RUNNING, ProcessId(2, 3), ProcessId(4, 5), "10.0.0.2", (PortConfig(target_port=80),), 6)


def after(*results: tuple[int, int]) -> Health:
    """Return the health after checks, each given as the seconds since the start and its exit code."""
    found = Health()
    for seconds, code in results:
        found = health.after(found, CHECK, CheckResult(seconds * SECOND, seconds * SECOND, code, ""), 0)
    return found


@pytest.mark.parametrize(
    ("results", "status"),
    [
        ([(1, 1), (2, 1), (3, 1), (11, 1)], HealthStatus.STARTING),
        ([(11, 1), (12, health.NOT_RUN)], HealthStatus.UNHEALTHY),
        ([(1, 0), (2, 1), (3, 1)], HealthStatus.UNHEALTHY),
        ([(11, 1), (12, 0), (13, 1)], HealthStatus.HEALTHY),
    ],
)
def test_only_consecutive_failures_after_the_start_period_or_a_success_count(
    results: list[tuple[int, int]], status: HealthStatus
) -> None:
    assert after(*results).status is status


def test_start_interval_ends_with_the_start_period_or_the_first_success() -> None:
    cases = [(Health(), SECOND), (Health(), 10 * SECOND), (after((1, 0)), SECOND)]
    assert [health.delay(found, CHECK, age) // SECOND for found, age in cases] == [1, 30, 30]


def test_health_log_keeps_the_last_five_results() -> None:
    assert [result.exit_code for result in after(*enumerate(range(7))).log] == [2, 3, 4, 5, 6]


def test_each_value_of_a_check_comes_from_the_task_the_image_or_the_default() -> None:
    image = {"Healthcheck": {"Test": ["CMD-SHELL", "probe"], "Interval": 9, "Retries": 7}, "Shell": ["bash", "-c"]}
    check = effective_check(TaskSpec(ContainerSpec(health_check=HealthCheck(interval=2))), image)
    assert check == HealthCheck(("CMD-SHELL", "probe"), interval=2, timeout=30 * SECOND, start_interval=2, retries=7)
    assert command_of(check, image) == ("bash", "-c", "probe")
    assert command_of(CHECK, image) == ("true",)
    assert effective_check(TaskSpec(ContainerSpec(health_check=HealthCheck(("NONE",)))), image) is None
    assert effective_check(TaskSpec(ContainerSpec(health_check=HealthCheck(interval=2))), {"Healthcheck": None}) is None


@pytest.mark.parametrize(
    ("text", "number"), [("9", 9), ("term", 15), ("SIGQUIT", 3), ("IOT", 6), ("SIGRTMIN+3", 37), ("rtmax-1", 63)]
)
def test_signal_is_parsed(text: str, number: int) -> None:
    assert parse_signal(text) == number


@pytest.mark.parametrize("text", ["", "0", "65", "-9", "SIG", "SIGNOPE", "TERM+1", "RTMIN+31", "RTMAX-60", "TERM\n"])
def test_invalid_signal_is_refused(text: str) -> None:
    with pytest.raises(TaskError, match="invalid signal"):
        parse_signal(text)


@pytest.mark.parametrize(
    ("output", "code"),
    [
        ("executable file `x` not found in $PATH: No such file or directory\n", 127),
        ("open executable: Permission denied\n", 126),
        (
            'time="0" level=error msg="runc create failed: unable to start container process: exec: \\"/x\\": '
            'stat /x: no such file or directory"\n',
            127,
        ),
        ("mount `/a` to `b`: No such file or directory\n", 128),
    ],
)
def test_failed_start_has_the_exit_code_that_docker_gives_it(output: str, code: int) -> None:
    error = runtime_error(output)
    assert exit_code_of(error) == code
    assert not {"\n", "\\"} & set(error)


@pytest.mark.parametrize(
    ("file", "content", "runtime"),
    [
        ("cgroup.controllers", "cpu", "crun"),
        ("unified/cgroup.controllers", "\n", "crun"),
        ("unified/cgroup.controllers", "hugetlb\n", "runc"),
    ],
)
def test_runc_is_chosen_where_crun_refuses_the_cgroups(tmp_path: Path, file: str, content: str, runtime: str) -> None:
    (tmp_path / "unified").mkdir()
    (tmp_path / file).write_text(content)
    assert usable_runtimes(layout(tmp_path))[0] == runtime


def test_missing_programs_are_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "/nowhere")
    with pytest.raises(TaskError, match=r"apt install conmon (crun|runc)"):
        find_runtime()


def test_record_is_read_as_written_but_without_the_registry_password(tmp_path: Path) -> None:
    spec = replace(TASK.spec, container=replace(TASK.spec.container, registry_auth="password"))
    write_record(tmp_path / "record", replace(RECORD, task=replace(TASK, spec=spec)))
    assert read_record(tmp_path / "record") == RECORD


def test_state_of_a_newer_version_is_read(tmp_path: Path) -> None:
    path = tmp_path / "state"
    assert read_state(path) == State()
    write_state(path, STATE)
    path.write_text(json.dumps(json.loads(path.read_text()) | {"new": 1}))
    assert read_state(path) == STATE


@pytest.mark.parametrize("content", [b"", b"\0" * 100, b'{"id": "1", "task', b"{}", b"[]", b"\xff"])
def test_incomplete_files_count_as_damaged(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "file").write_bytes(content)
    for read in (read_record, read_state):
        with pytest.raises(DAMAGED):
            read(tmp_path / "file")


async def test_process_that_has_reused_a_pid_is_neither_signalled_nor_awaited() -> None:
    with subprocess.Popen(["sleep", "100"]) as child:  # noqa: ASYNC220
        own = ProcessId.of(child.pid)
        earlier = own._replace(start_time=own.start_time - 1)
        earlier.signal(signal.SIGKILL)
        await earlier.wait()
        own.signal(signal.SIGTERM)
        await own.wait()
        assert child.poll() == -signal.SIGTERM


async def test_start_ends_if_the_container_is_killed_while_the_runtime_waits_for_it(tmp_path: Path) -> None:
    runtime = tmp_path / "runtime"
    with subprocess.Popen(["sleep", "100"]) as monitor:  # noqa: ASYNC220
        runtime.write_text(f"#!/bin/sh\nkill {monitor.pid}\nexec sleep infinity\n")
        runtime.chmod(0o755)
        container = NativeContainer(RECORD, TaskFolder(tmp_path), Runtime(str(runtime), tmp_path), print)
        container.state = replace(STATE, monitor=ProcessId.of(monitor.pid))
        assert await Lifecycle(networks=None, volumes=None).release(container) == ""


async def test_program_gets_no_variable_of_the_daemon(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NOTIFY_SOCKET", "/run/notify")
    script = 'echo "$A$NOTIFY_SOCKET" >&2; exit 3'
    assert await process.run(["sh", "-c", script], variables={"A": "a"}) == (3, "a")


async def test_cancelled_program_is_killed() -> None:
    output, held = os.pipe()
    running = asyncio.create_task(process.run(["sleep", "100"], descriptors=[held]))
    await asyncio.sleep(0)
    os.close(held)
    running.cancel()
    await asyncio.wait([running])
    os.set_blocking(output, False)
    assert os.read(output, 1) == b""
    os.close(output)
