"""The options of `docker run` and the hooks, on a real engine."""

import json
from pathlib import Path
from typing import Any

import pytest

from core.clock import SECOND
from core.model import (
    BindOptions,
    HealthCheck,
    Hook,
    Mount,
    MountType,
    Resources,
    RunOptions,
    Task,
    TaskState,
)
from pyswarm.tools.dev.image import built_from_busybox
from tests.support.servers.engine_node import SLEEP, Node, engine, make_task, node, node_on
from tests.support.waiting import eventually
from worker.database import MemoryDatabase

__all__ = ["engine", "node"]
pytestmark = pytest.mark.lab


def host_config(engine: Any, task: Task) -> Any:
    return engine.request("GET", f"/containers/web.1.{task.id}/json")["HostConfig"]


async def output_of(node: Node, task: Task) -> list[str]:
    await node.run(task)
    status = await node.until(task, TaskState.COMPLETE)
    assert status.state is TaskState.COMPLETE, status.err
    return b"".join(await node.log(task)).decode().splitlines()


def shell(script: str, **fields: Any) -> Hook:
    return Hook(("sh", "-c", script), **fields)


def hooked(folder: Path, *command: str, grace: int = 0, **hooks: Any) -> Task:
    """Return a task that has `folder` at /out."""
    folder.chmod(0o777)
    mounts = (Mount(MountType.BIND, str(folder), "/out"),)
    return make_task(*(command or SLEEP), mounts=mounts, stop_grace_period=grace, run_options=RunOptions(**hooks))


async def test_options_take_effect_in_the_container(engine, node, tmp_path):
    profile = {"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [{"names": ["sync"], "action": "SCMP_ACT_ERRNO"}]}
    options = RunOptions(
        devices=("/dev/zero:/dev/mine:r",),
        security_opt=(f"seccomp={json.dumps(profile)}", "no-new-privileges"),
        pid="host",
        domainname="example.test",
        tmpfs=("/scratch:exec,uid=7,gid=8,size=50%",),
        shm_size=256 << 20,
        cpuset="0",
        cpu_shares=512,
        cpu_period=50_000,
        cpu_quota=25_000,
        memswap_limit=128 << 20,
        mem_swappiness=10,
        oom_kill_disable=True,
    )
    script = """
        head -c 3 /dev/mine | wc -c
        awk '/^(NoNewPrivs|Cpus_allowed_list)/ {print $2}' /proc/self/status
        test $$ -gt 1 && cat /proc/sys/kernel/domainname
        cp /bin/busybox /scratch/ && /scratch/busybox stat -c %u:%g /scratch
        df -m /dev/shm | awk 'END {print $2}'
        touch /labelled/file 2>&1 | grep -o Read-only
    """
    mount = Mount(MountType.BIND, str(tmp_path), "/labelled", True, bind=BindOptions(selinux="z"))
    limits = Resources(memory_bytes=64 << 20)
    task = make_task("sh", "-c", script, read_only=True, run_options=options, mounts=(mount,), resources=limits)
    assert await output_of(node, task) == ["3", "1", "0", "example.test", "7:8", "256", "Read-only"]
    config = host_config(engine, task)
    assert (config["CpuShares"], config["CpuPeriod"], config["CpuQuota"]) == (512, 50_000, 25_000)
    assert config["Binds"] == [f"{tmp_path}:/labelled:ro,z"]
    assert config["SecurityOpt"][:2] == list(options.security_opt)


async def test_engine_gets_the_options_that_need_special_hosts(engine, node):
    options = RunOptions(
        privileged=True,
        devices=("vendor.example/gpu=all",),
        device_cgroup_rules=("c 188:* rwm",),
        gpus=('driver=nvidia,"device=0,1",capabilities=compute',),
        ipc="host",
        uts="host",
        userns_mode="host",
        cgroup="host",
        runtime="runc",
    )
    task = make_task(*SLEEP, run_options=options)
    status = await node.run(task)
    assert (status.state, "device driver" in status.err) == (TaskState.FAILED, True)
    config = host_config(engine, task)
    assert (config["Privileged"], config["DeviceCgroupRules"]) == (True, ["c 188:* rwm"])
    assert {config[key] for key in ("IpcMode", "UTSMode", "UsernsMode", "CgroupnsMode")} == {"host"}
    assert [(item["Driver"], item["DeviceIDs"], item["Capabilities"]) for item in config["DeviceRequests"]] == [
        ("nvidia", ["0", "1"], [["compute", "gpu"]]),
        ("cdi", ["vendor.example/gpu=all"], None),
    ]
    assert "runtime runc" in (await node.executor.describe()).engine_features


async def test_cleared_entry_point_leaves_the_command(engine, node):
    changes = "changes=ENTRYPOINT%20%5B%22false%22%5D&changes=CMD%20%5B%22echo%22,%22default%22%5D"
    engine.request("POST", f"/images/create?fromSrc=-&repo=entry&tag=latest&{changes}", built_from_busybox(), "x-tar")
    assert await output_of(node, make_task("echo", "own", image="entry", command=("",))) == ["own"]
    assert await output_of(node, make_task(image="entry", command=("",))) == ["default"]


@pytest.mark.parametrize(
    ("image", "options", "error"),
    [
        ("busybox", RunOptions(pull_policy="never"), ""),
        ("localhost:1/absent", RunOptions(pull_policy="never"), "is not on this node, and the pull policy is never"),
        ("localhost:1/local", RunOptions(pull_policy="always"), ""),
        ("localhost:1/local", RunOptions(platform="linux/s390x"), "cannot be pulled"),
    ],
)
async def test_pull_policy_and_platform_decide_about_a_local_image(engine, node, image, options, error):
    engine.import_image("localhost:1/local")
    status = await node.run(make_task(*SLEEP, image=image, run_options=options))
    assert status.state is (TaskState.REJECTED if error else TaskState.RUNNING)
    assert error in status.err


async def test_task_runs_only_after_post_start_and_stops_only_after_pre_stop(node, tmp_path):
    task = hooked(
        tmp_path,
        *("sh", "-c", "trap 'echo signal >> /out/log; exit' TERM; while :; do sleep 0.05; done"),
        grace=30 * SECOND,
        post_start=(
            shell("until [ -e /out/go ]; do touch /out/waits; sleep 0.05; done"),
            shell("echo $(id -u) $PWD $A > log; chmod 666 log", user="7", dir="/out", env=("A=b",)),
        ),
        pre_stop=(shell("sleep 0.2; echo pre_stop >> /out/log"),),
    )
    node.worker.update([task], [])
    await eventually("the hook runs", (tmp_path / "waits").exists)
    assert node.worker.tasks[task.id].status.state is TaskState.STARTING
    (tmp_path / "go").touch()
    assert (await node.until(task, TaskState.RUNNING)).err == ""
    node.want(task, TaskState.SHUTDOWN)
    assert (await node.until(task, TaskState.SHUTDOWN)).err == ""
    assert (tmp_path / "log").read_text() == "7 /out b\npre_stop\nsignal\n"


@pytest.mark.parametrize(
    ("command", "hook", "error"),
    [
        (SLEEP, shell("echo no; echo way >&2; exit 3"), "ended with exit code 3: "),
        (SLEEP, Hook(("missing",)), "executable file not found"),
        (("sh", "-c", "until [ -e /out/go ]; do sleep 0.05; done; exit 5"), shell("touch /out/go; sleep 99"), "(5)"),
    ],
)
async def test_failed_post_start_fails_the_task(engine, node, tmp_path, command, hook, error):
    task = hooked(tmp_path, *command, post_start=(hook, shell("touch /out/second")))
    status = await node.run(task)
    assert (status.state, status.started_at) == (TaskState.FAILED, 0)
    assert error in status.err
    assert not engine.request("GET", f"/containers/web.1.{task.id}/json")["State"]["Running"]
    assert not (tmp_path / "second").exists()


async def test_unhealthy_container_ends_a_hanging_post_start(node):
    check = HealthCheck(("CMD", "false"), interval=SECOND // 10, retries=1)
    task = make_task(*SLEEP, health_check=check, run_options=RunOptions(post_start=(Hook(SLEEP),)))
    assert (await node.run(task)).err.startswith("unhealthy container")


@pytest.mark.parametrize(
    ("hook", "grace", "error"),
    [
        (shell("echo busy; exit 2"), 1, "the pre_stop hook ended with exit code 2: busy"),
        (Hook(SLEEP), 0, "the pre_stop hook did not end within the grace period of 1ms"),
    ],
)
async def test_failed_pre_stop_is_reported_and_does_not_prevent_the_stop(node, tmp_path, hook, grace, error):
    command = ("sh", "-c", "trap exit TERM; while :; do sleep 0.05; done")
    task = hooked(tmp_path, *command, grace=grace * 30 * SECOND or 10**6, pre_stop=(hook,))
    await node.run(task)
    node.want(task, TaskState.SHUTDOWN)
    status = await node.until(task, TaskState.SHUTDOWN)
    assert (status.state, status.err) == (TaskState.SHUTDOWN, error)


@pytest.mark.parametrize("code", [0, 4])
async def test_each_hook_runs_once_across_restarts_of_the_daemon(engine, tmp_path, code):
    def waiting(name: str, code: int = 0) -> Hook:
        return shell(f"echo {name} >> /out/log; until [ -e /out/{name} ]; do sleep 0.05; done; exit {code}")

    def has_begun(name: str) -> bool:
        return log.exists() and name in log.read_text()

    log, database = tmp_path / "log", MemoryDatabase()
    command = ("sh", "-c", "trap exit TERM; while :; do sleep 0.05; done")
    first, last = shell("echo first >> /out/log"), shell("echo last >> /out/log")
    task = hooked(
        tmp_path,
        *command,
        grace=30 * SECOND,
        post_start=(first, waiting("start", code), last),
        pre_stop=(waiting("stop"),),
    )
    async with node_on(engine, database) as node:
        node.worker.update([task], [])
        await eventually("the second hook runs", lambda: has_begun("start"))
    (tmp_path / "start").touch()
    async with node_on(engine, database) as node:
        if not code:
            assert (await node.until(task, TaskState.RUNNING)).state is TaskState.RUNNING
            node.want(task, TaskState.SHUTDOWN)
        await eventually("pre_stop runs", lambda: has_begun("stop"))
    async with node_on(engine, database) as node:
        (tmp_path / "stop").touch()
        status = await node.until(task, TaskState.SHUTDOWN if not code else TaskState.FAILED)
        await node.worker.remove_everything()
    assert status.err.endswith("ended with exit code 4") if code else not status.err
    assert log.read_text().split() == ["first", "start", *([] if code else ["last"]), "stop"]
    assert not list((engine.directory / "hooks").iterdir())


async def test_lost_result_of_post_start_fails_the_task(engine, tmp_path):
    task, database = hooked(tmp_path, post_start=(shell("touch /out/begun; sleep 99"),)), MemoryDatabase()
    async with node_on(engine, database) as node:
        node.worker.update([task], [])
        await eventually("the hook runs", (tmp_path / "begun").exists)
    # The engine forgets an exec instance some minutes after its end.
    (engine.directory / "hooks" / task.id).write_text(json.dumps({"post_start.0": "0" * 64}))
    async with node_on(engine, database) as node:
        assert (await node.until(task, TaskState.RUNNING)).err.endswith("its result is lost")
        await node.worker.remove_everything()


async def test_hook_that_writes_while_the_daemon_is_stopped_succeeds_or_its_result_is_lost(engine, tmp_path):
    script = "echo once >> /out/log; until [ -e /out/go ]; do sleep 0.05; done; seq 100000"
    task, database = hooked(tmp_path, post_start=(shell(script),)), MemoryDatabase()
    async with node_on(engine, database) as node:
        node.worker.update([task], [])
        await eventually("the hook runs", (tmp_path / "log").exists)
    (tmp_path / "go").touch()
    async with node_on(engine, database) as node:
        status = await node.until(task, TaskState.RUNNING)
        await node.worker.remove_everything()
    assert status.state is TaskState.RUNNING or status.err.endswith("its result is lost")  # 20.10 keeps the result
    assert (tmp_path / "log").read_text() == "once\n"
