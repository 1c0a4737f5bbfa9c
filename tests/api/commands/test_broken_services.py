"""For each way in which a service can be broken, `explain`, the commands that wait and the dashboard name the cause."""

import asyncio
import json
from dataclasses import replace
from typing import Any, NamedTuple

import aiohttp
import pytest

from core.clock import SECOND
from core.errors import FailedPrecondition
from core.model import (
    ContainerSpec,
    LogLine,
    NetworkError,
    NodeState,
    NodeStatus,
    PortError,
    Protocol,
    ServiceDependency,
    Task,
    TaskSpec,
    TaskState,
)
from manager.diagnosis.containers import with_facts
from manager.finding import Code, Finding, Severity
from proto.streams_pb2 import ContainerFacts, HealthResult
from pyswarm.client.progress.stack import ServiceProgress, warnings_of
from pyswarm.client.texts.findings import findings_of, lines_of
from tests.support.commands.breakage import (
    CHECK,
    EXIT,
    NAME,
    PUBLISHED,
    REFUSED,
    Break,
    Breakage,
    created,
    dashboard,
    get,
    listening,
    on_node,
)
from tests.support.memory.memory_cluster import DESCRIPTION

NOWHERE = ("--constraint", "node.labels.zone==a")


def failing(error: str, *flags: str, facts: ContainerFacts | None = None, **how: Any) -> Break:
    async def run(world: Breakage) -> None:
        world.facts = facts or world.facts
        await world.create(*flags)
        await world.fail(error, **how)

    return run


def updated(action: str) -> Break:
    async def run(world: Breakage) -> None:
        await world.create("--update-failure-action", action)
        world.failing_image = "app:2"
        await world.pyswarm("service", "update", "--detach", "--no-resolve-image", "--image", "app:2", NAME)

    return run


async def without_history(world: Breakage) -> None:
    await world.pyswarm("update", "--task-history-limit", "1")
    await failing(f"{EXIT} (3)", times=16, after=1)(world)


async def without_network(world: Breakage) -> None:
    await world.pyswarm("network", "create", "--driver", "overlay", "back")
    (network,) = (item for item in world.cluster.store.networks() if item.spec.name == "back")
    error = NetworkError(network_id=network.id, message="this node cannot set up network back: Pool overlaps")
    await on_node("--network", "back", network_errors=(error,))(world)


async def with_temporary_error(world: Breakage) -> None:
    world.error = "the engine does not answer"
    await created(limit=TaskState.PREPARING)(world)


async def with_overlap(world: Breakage) -> None:
    await world.pyswarm("network", "create", "--driver", "overlay", "--subnet", "10.9.0.0/24", "back")
    description = replace(DESCRIPTION, hostname="vm", host_subnets=("10.9.0.0/16",))
    await on_node("--network", "back", description=description)(world)


async def without_dependency(world: Breakage) -> None:
    await world.create("--replicas", "0", name="shop_db")
    spec = world.cluster.store.service_by_name("shop_db").spec
    waiting = replace(spec, name=NAME, replicas=1, depends_on=(ServiceDependency("shop_db", required=True),))
    await world.cluster.control.create_service(waiting, b"request")


class Case(NamedTuple):
    cause: Break
    texts: tuple[str, ...]


def case(cause: Break, *texts: str) -> Case:
    return Case(cause, texts)


BROKEN = {
    "crash loop": case(
        failing(f"{EXIT} (3)", times=16, after=1), f"16 tasks failed in the last 1m35s: {EXIT} (3)", "| cannot"
    ),
    "crash loop without history": case(without_history, f"16 tasks failed in the last 1m35s: {EXIT} (3)"),
    "crash after the monitoring period": case(
        failing(f"{EXIT} (1)", after=9), "1 task failed", "the last one ended after 9s", "| cannot reach db"
    ),
    "signal": case(failing(f"{EXIT} (139)", exit_code=139), "SIGSEGV"),
    "out of memory": case(failing(f"{EXIT} (137): it used more memory than its limit (OOM)"), "OOM", "`mem_limit`"),
    "attempts used up": case(
        failing(f"{EXIT} (1)", "--restart-max-attempts", "2", times=3, after=1),
        "3 tasks failed",
        "will not be restarted",
    ),
    "exit code 0": case(
        failing("", times=7, after=1, state=TaskState.COMPLETE), "7 tasks ended with exit code 0", "a job"
    ),
    "health check never passes": case(
        created(limit=TaskState.STARTING, health_test=CHECK, last_check=REFUSED),
        "in the state starting for 1m",
        "its health check fails",
        "health check: curl -f localhost",
        "exit code 7",
        "| connection refused",
    ),
    "health check has a long interval": case(
        created("--health-cmd", "true", "--health-interval", "20m", limit=TaskState.STARTING, health_test=CHECK),
        "first health check, which runs after the interval of 20m",
        "--health-start-interval",
    ),
    "health check has just passed": case(
        created(limit=TaskState.STARTING, health_test=CHECK, last_check=HealthResult()), "its health check has passed"
    ),
    "health check has begun to fail": case(
        created(health_test=CHECK, failed_checks=2, last_check=REFUSED), "last 2 health checks", "| connection refused"
    ),
    "unhealthy after running": case(
        failing(
            "unhealthy container: its health check ended with exit code 7",
            facts=ContainerFacts(health_test=CHECK, failed_checks=3, last_check=REFUSED),
            times=2,
            after=100,
        ),
        "unhealthy container",
        "health check: curl -f localhost",
        "| connection refused",
    ),
    "missing image": case(
        failing("image app is not on this node and cannot be pulled: denied", state=TaskState.REJECTED),
        "cannot be pulled: denied",
        "--with-registry-auth",
    ),
    "slow pull": case(created(limit=TaskState.PREPARING, lacks_image=True), "preparing for 1m", "not pulled its image"),
    "bad mount": case(
        failing("bind source path does not exist: /data", state=TaskState.REJECTED), "/data", "create the path on vm"
    ),
    "missing command": case(
        failing('starting container failed: unable to start container process: exec: "nosuch": not found'),
        '"nosuch"',
        "correct the service's command",
    ),
    "removed secret": case(
        failing("secret key was removed; remove it from the service too", state=TaskState.REJECTED), "--secret-rm"
    ),
    "no suitable node": case(created(*NOWHERE), "no suitable node"),
    "global service without a node": case(created("--mode", "global", *NOWHERE), "has no task, because no node"),
    "dependency": case(without_dependency, "waits for service shop_db to start", "shop_db has 0 replicas"),
    "port in use": case(
        on_node(*PUBLISHED, port_errors=(PortError(8080, "another program uses port 8080"),)),
        "1 node cannot serve a published port",
        "vm: another program uses port 8080",
    ),
    "wrong target port": case(listening(("0.0.0.0", 8000)), "port 80, on which nothing", "it listens on 8000"),
    "loopback only": case(listening(("127.0.0.1", 80), ("::1", 80)), "listens only at 127.0.0.1", "0.0.0.0"),
    "network": case(without_network, "1 node cannot set up a network", "Pool overlaps"),
    "network overlaps": case(with_overlap, "1 node may lose packets", "10.9.0.0/16"),
    "temporary error": case(with_temporary_error, "preparing for 1m0s: the engine does not answer"),
    "engine down": case(on_node(status=NodeStatus(NodeState.DOWN, "the engine does not answer")), "no suitable node"),
    "paused update": case(updated("pause"), f"the update is paused, because a new task failed on vm: {EXIT} (4)"),
    "rollback": case(updated("rollback"), "the last update was rolled back", f"{EXIT} (4)", "| cannot reach db"),
}


async def wait_for(session: aiohttp.ClientSession) -> tuple[ServiceProgress, str]:
    """Follow the service as the commands that wait do, for 100 polls. Return the progress, and all that they show."""
    service = await get(session, f"/services/{NAME}")
    (status,) = await get(session, "/pyswarm/status", filters=json.dumps({"service": [NAME]}), slots="1")
    findings = findings_of(await get(session, f"/pyswarm/services/{NAME}/findings"))
    progress, lines = ServiceProgress(NAME), []
    progress.verification.read = lambda: findings
    for now in range(100):
        lines += [progress.line(service, status, now), *warnings_of([progress])]
    last = progress.verification.causes if progress.error else progress.verification.remarks * progress.done
    return progress, "\n".join([*(line.text for line in lines), *(text for item in last for text in lines_of(item))])


@pytest.mark.parametrize(("cause", "expected"), BROKEN.values(), ids=BROKEN)
async def test_cause_is_named_everywhere(world: Breakage, session, cause: Break, expected: tuple[str, ...]):
    await cause(world)
    explained, of_stack = await asyncio.gather(
        world.pyswarm("service", "explain", NAME), world.pyswarm("stack", "explain", "shop")
    )
    _, waited = await wait_for(session)
    listed = json.dumps(await get(session, "/pyswarm/findings"), ensure_ascii=False).replace('\\"', '"')
    assert explained.stdout.startswith(("ERROR: ", "WARNING: "))
    for shown in (explained.stdout, of_stack.stdout, waited, listed, await dashboard(session, world)):
        assert [text for text in expected if text not in shown] == [], shown
        assert "converged" not in shown
        assert "services of shop run as specified" not in shown


async def recovered(world: Breakage) -> None:
    await failing(f"{EXIT} (1)", times=3, after=10)(world)
    world.wait(18)


async def with_old_node(world: Breakage) -> None:
    await world.create(*PUBLISHED)
    world.facts = FailedPrecondition("the version of pyswarm on the node does not have this feature")


async def with_lost_node(world: Breakage) -> None:
    await world.cluster.add_node("w1")
    await world.create("--mode", "global")
    await world.change_node("w1", status=NodeStatus(NodeState.DOWN, "the engine does not answer"))


FINE = {
    "healthy": case(listening(("::", 80), health_test=CHECK)),
    "no health check": case(created(), "cannot tell whether"),
    "recovered": case(recovered, "3 tasks failed"),
    "one failure after a long time": case(failing(f"{EXIT} (137)", after=3600), "1 task failed"),
    "power loss": case(failing(f"{EXIT} (255): its host lost power or was restarted", times=2, after=5), "lost power"),
    "ends as intended": case(
        failing("", "--restart-condition", "on-failure", state=TaskState.COMPLETE), "will not be restarted"
    ),
    "0 replicas": case(created("--replicas", "0"), "has 0 replicas"),
    "unused second port": case(listening(("0.0.0.0", 80), flags=(*PUBLISHED, "-p", "443:443")), "port 443, on which"),
    "node of an earlier version": case(with_old_node, "were not inspected"),
    "global service with a lost node": case(with_lost_node, "w1 (the engine does not answer)"),
}


@pytest.mark.parametrize(("cause", "notes"), FINE.values(), ids=FINE)
async def test_working_service_converges_with_notes(world: Breakage, session, cause: Break, notes: tuple[str, ...]):
    await cause(world)
    explained, of_stack = await asyncio.gather(
        world.pyswarm("service", "explain", NAME), world.pyswarm("stack", "explain", "shop")
    )
    assert explained.lines[0] == f"no task of {NAME} waits for a node"
    assert of_stack.stdout == "all services of shop run as specified\n"
    assert bool(of_stack.stderr) == bool(notes)
    for shown in (explained.stdout, of_stack.stderr):
        assert [text for text in notes if text not in shown] == [], shown
    assert (await wait_for(session))[0].text == "converged"
    assert NAME not in await dashboard(session, world)


async def with_ambiguous_name(world: Breakage) -> None:
    await world.pyswarm("network", "create", "--driver", "overlay", "back")
    for name in (NAME, "other"):
        await world.create("--network", "name=back,alias=db", name=name)


@pytest.mark.parametrize(
    ("cause", "text"),
    [
        (with_ambiguous_name, "the name db is ambiguous"),
        (on_node(description=replace(DESCRIPTION, hostname="vm", daemon_errors=("KeyError",))), "vm: KeyError"),
        (
            on_node("-p", "9100:80", description=replace(DESCRIPTION, hostname="vm", network_problems=("ufw drops",))),
            "vm: ufw drops",
        ),
    ],
    ids=["ambiguous name", "error of a daemon", "firewall of a node"],
)
async def test_warning_that_is_not_about_the_tasks_lets_the_service_converge(world: Breakage, session, cause, text):
    await cause(world)
    assert text in (await world.pyswarm("service", "explain", NAME)).stdout
    assert text.removeprefix("vm: ") in await dashboard(session, world)
    assert (await wait_for(session))[0].text == "converged"


async def test_failed_job_is_named_everywhere(world: Breakage, session):
    world.failing_image = "app:latest"
    await world.create("--mode", "replicated-job", "--restart-condition", "none")
    explained = await world.pyswarm("stack", "explain", "shop")
    for shown in (explained.stdout, (await wait_for(session))[1], await dashboard(session, world)):
        assert all(text in shown for text in ("the job has failed", f"{EXIT} (4)", "| cannot reach db")), shown


async def test_update_that_is_rolled_back_exits_with_1_but_the_next_change_does_not(world: Breakage):
    await world.create("--update-failure-action", "rollback")
    world.failing_image = "app:2"
    failed = await world.pyswarm.run("service", "update", "--no-resolve-image", "--image", "app:2", NAME)
    assert (failed.exit, failed.lines[-1]) == (1, "rollback: rollback completed")
    assert "update rolled back due to failure or early termination of task " in failed.stderr
    assert failed.stderr.endswith(f": {EXIT} (4)\n")
    assert "| cannot reach db" in failed.stderr
    assert (await world.pyswarm("service", "scale", f"{NAME}=1")).lines[-1] == f"verify: Service {NAME} converged"


@pytest.mark.parametrize(("check", "code"), [([], 0), (CHECK, 1)], ids=["no health check", "healthy"])
async def test_closed_port_is_an_error_only_if_the_task_is_known_to_have_started(world: Breakage, check, code: int):
    await listening(("127.0.0.1", 80), health_test=check)(world)
    scaled = await world.pyswarm.run("service", "scale", f"{NAME}=2")
    assert scaled.exit == code
    assert "listens only at 127.0.0.1" in scaled.stderr
    assert "converged" not in scaled.stdout
    assert code or scaled.lines[-1] == f"verify: Service {NAME} is up to date, but it needs attention"


async def test_command_waits_for_a_program_that_opens_its_port_late(world: Breakage):
    await listening(run_time=SECOND)(world)
    async with world.pyswarm.on_a_terminal("service", "scale", f"{NAME}=1", columns=200) as terminal:
        await terminal.shows("on which nothing in the task listens")
        world.facts.sockets.add(protocol=Protocol.TCP, address="0.0.0.0", port=80)
        assert await terminal.ended() == 0
        await terminal.shows("converged")


async def test_task_explain_shows_the_health_check_and_the_output(world: Breakage):
    await BROKEN["unhealthy after running"].cause(world)
    failed = next(task for task in world.cluster.tasks.values() if task.status.state is TaskState.FAILED)
    assert (await world.pyswarm("task", "explain", failed.id)).stdout.splitlines()[1:] == [
        "    health check: curl -f localhost",
        "    the last check ended with exit code 7:",
        "    | connection refused",
        "    last output of the task:",
        "    | cannot reach db",
    ]


async def test_task_that_could_not_start_has_no_output(world: Breakage):
    await BROKEN["unhealthy after running"].cause(world)
    failed = next(task for task in world.cluster.tasks.values() if task.status.state is TaskState.FAILED)
    await world.cluster.replicator.update(
        lambda tx: tx.change(failed, status=replace(failed.status, start_failed=True))
    )
    assert "last output" not in (await world.pyswarm("task", "explain", failed.id)).stdout


@pytest.mark.parametrize(("image", "is_pulled"), [("app", True), ("pyswarm.invalid/shop/web@sha256:0", False)])
def test_pull_is_advised_only_for_the_image_of_a_registry(image: str, is_pulled: bool):
    task = Task(spec=TaskSpec(container=ContainerSpec(image=image)))
    (found,) = with_facts(Finding(Code.STARTING, Severity.WARNING, "slow", task=task), ContainerFacts(lacks_image=True))
    assert "its image" in found.message
    assert ("docker pull" in found.remedy) == is_pulled


@pytest.mark.parametrize(("size", "share"), [(0, "5MiB"), (201 << 20, "5MiB of at most 201MiB")])
def test_task_that_waits_for_its_image_shows_the_bytes_and_the_rate(size: int, share: str):
    facts = ContainerFacts(lacks_image=True, download={"stored": 5 << 20, "rate": 2048, "size": size})
    (found,) = with_facts(Finding(Code.STARTING, Severity.WARNING, "waits", task=Task()), facts)
    assert found.message == f"waits: its node has received {share} of its image, at 2KiB/s"


@pytest.mark.parametrize(
    ("output", "shown"),
    [
        (["started", "THE CAUSE", *["\tfrom frame"] * 25], ["THE CAUSE", "...", *["\tfrom frame"] * 5]),
        (["started", "Error: old layout", *["advice"] * 20], ["Error: old layout", "...", *["advice"] * 5]),
        (["[ERROR] old", "KeyError: 'DB'", *["ending"] * 5], ["KeyError: 'DB'", *["ending"] * 5]),
        (["started", "sh: app: not found", *["ending"] * 9], ["sh: app: not found", "...", *["ending"] * 5]),
        (["error: old", *["ok"] * 9, "FATAL: new"], [*["ok"] * 4, "FATAL: new"]),
        (["see /log/error.log, --error-page: 0 errors", *["ok"] * 9], ["ok"] * 5),
        (["Error: no db", *["  at f"] * 3, "}", "Node.js v22"], ["Error: no db", *["  at f"] * 3, "}", "Node.js v22"]),
        (["banner", "  art", *"abcde"], [*"abcde"]),
    ],
)
async def test_output_includes_the_error_above_a_stack_trace(world: Breakage, output: list[str], shown: list[str]):
    await failing(f"{EXIT} (1)")(world)
    task = next(task for task in world.cluster.tasks.values() if task.status.state is TaskState.FAILED)
    world.cluster.lines[:] = [
        LogLine(task.service_id, task.node_id, task.id, 0, True, f"{line}\n".encode()) for line in output
    ]
    lines = (await world.pyswarm("task", "explain", task.id)).stdout.splitlines()
    assert [line.partition("| ")[2] for line in lines if "| " in line] == shown
    assert world.cluster.log_options.tail > len(output)
    assert world.cluster.log_options.omit_warnings
