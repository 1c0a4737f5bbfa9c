"""Explanations of failed and ended tasks, and of ports that nodes cannot serve."""

from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import (
    ContainerSpec,
    ContainerStatus,
    DependencyCondition,
    Endpoint,
    Explanation,
    NodeState,
    NodeStatus,
    Placement,
    PortConfig,
    PortError,
    Protocol,
    RestartCondition,
    RestartPolicy,
    Service,
    ServiceDependency,
    ServiceMode,
    Task,
    TaskSpec,
    TaskState,
    TaskStatus,
)
from core.settings.routes import ROUTER_RUNTIME
from manager.diagnosis.remedies import remedy
from manager.state.store import Transaction
from tests.support.memory.agent_codes import with_code
from tests.support.memory.control_world import ControlWorld
from tests.support.memory.explaining import create, put

NEVER, ONCE = RestartPolicy(condition=RestartCondition.NONE), RestartPolicy(max_attempts=1)

OTHER_PORT = (
    "or publish another port; `ss -lntup` shows the program, and if it listens on one address, you can publish the "
    "port on another: --publish ADDRESS:PORT:TARGET"
)


@pytest.fixture
def world() -> ControlWorld:
    return ControlWorld()


async def fail(
    world: ControlWorld, service: Service, name: str, err: str, state: TaskState, node: str = "vm", ahead: int = 0
) -> None:
    """Add a task that has ended with `state` on `node`, whose clock is fast by `ahead` ns."""
    await world.add_task(name, service, f"id-{node}", desired=TaskState.SHUTDOWN)

    def end(tx: Transaction) -> None:
        status = TaskStatus(world.clock.now() + ahead, state, "preparing", err)
        tx.update(replace(tx.task(name), status=with_code(status)))

    await world.change(end)


def failures(explanation: Explanation) -> dict[str, str]:
    return {node.hostname: node.failures for node in explanation.nodes}


@pytest.mark.parametrize(
    ("err", "state", "advice"),
    [
        (
            "image ngnix:1 is not on this node and cannot be pulled: not found",
            TaskState.REJECTED,
            "to correct the image's name, run `pyswarm service update --image NAME web`; "
            "if its registry needs a login, or the stored one has expired: "
            "pyswarm service update --detach --with-registry-auth web",
        ),
        (
            'invalid mount config for type "bind": bind source path does not exist: /data',
            TaskState.REJECTED,
            "create the path on vm, or keep the service's tasks off this node: "
            "pyswarm service update --constraint-add node.hostname!=vm web",
        ),
        (
            "Bind for 0.0.0.0:80 failed: port is already allocated",
            TaskState.FAILED,
            f"stop the program that uses the port on vm, {OTHER_PORT}",
        ),
        (
            "driver failed programming external connectivity on endpoint web.1: protocol not supported",
            TaskState.FAILED,
            "run `modprobe sctp` on vm, or publish the port without mode=host: the engine can publish SCTP ports only "
            "if the kernel has SCTP sockets",
        ),
        (
            "this node cannot do what the service asks for",
            TaskState.REJECTED,
            "change the service's spec, or keep the service's tasks off this node: "
            "pyswarm service update --constraint-add node.hostname!=vm web",
        ),
        (
            'image app is not on this node and cannot be pulled: Get "https://registry/v2/": dial tcp: network is down',
            TaskState.REJECTED,
            "check the registry's name, and let vm connect to the registry; without a registry, use "
            "`pyswarm image push`",
        ),
        (
            "image app is not on this node and cannot be pulled: toomanyrequests: You have reached your limit",
            TaskState.REJECTED,
            "vm has reached the registry's rate limit: wait, or raise the limit with `docker login` and "
            "--with-registry-auth; to pull each image only once for all nodes: pyswarm update --image-cache on",
        ),
        (
            "image app is not on this node and cannot be pulled: error from registry: You have reached your "
            "unauthenticated pull rate limit.",
            TaskState.REJECTED,
            "vm has reached the registry's rate limit: wait, or raise the limit with `docker login` and "
            "--with-registry-auth; to pull each image only once for all nodes: pyswarm update --image-cache on",
        ),
        (
            "this node cannot set up network back: Pool overlaps with other one on this address space",
            TaskState.FAILED,
            "solve this problem, or keep the service's tasks off this node: "
            "pyswarm service update --constraint-add node.hostname!=vm web",
        ),
        (
            "starting container failed: the engine's network pyswarm-1 was removed, but not by pyswarm",
            TaskState.FAILED,
            "the service needs no change; to see what vm has removed, run `docker events --since 1h --until 0s "
            "--filter event=destroy` there",
        ),
        (
            "starting container failed: failed to initialize logging driver: dial tcp 10.0.0.9:514: connection refused",
            TaskState.FAILED,
            "if the log driver's server is down, start it, and let vm reach it; else correct the driver's options",
        ),
        (
            "task: non-zero exit (255): its host lost power or was restarted",
            TaskState.FAILED,
            "the service needs no change; to see why vm stopped, run `journalctl --boot=-1 --pager-end` there",
        ),
        (
            "its host lost power or was restarted",
            TaskState.COMPLETE,
            "the service needs no change; to see why vm stopped, run `journalctl --boot=-1 --pager-end` there",
        ),
        (
            "starting container failed: failed to create task for container: failed to create shim task: OCI runtime "
            'create failed: runc create failed: namespace {"time" ""} does not exist',
            TaskState.FAILED,
            "runc on vm is too old for its Docker Engine: update runc there; `pyswarm check` on vm then tests it",
        ),
        ("task: non-zero exit (1)", TaskState.FAILED, "read the tasks' output: pyswarm service logs web"),
    ],
)
async def test_explanation_has_the_reason_and_remedy_of_a_failure(
    world: ControlWorld, err: str, state: TaskState, advice: str
) -> None:
    await put(world, "vm")
    service = await create(world)
    await fail(world, service, "t1", err, state)
    end = "ended with exit code 0" if state is TaskState.COMPLETE else state.name.lower()
    found = f"1 task {end} in the last 1s: {err}"
    explanation = await world.control.explain_service("web")
    assert failures(explanation) == {"vm": f"{found}: {advice}"}
    assert explanation.message == f"no task of web waits for a node; {found}"
    shown = (await world.control.explain_task("t1")).message
    assert shown == f"the task has a node; the task's state is {state.name.lower()}: {err}: {advice}"


@pytest.mark.parametrize(
    ("runtime", "exit_code", "is_advised"),
    [(ROUTER_RUNTIME, 132, True), (ROUTER_RUNTIME, 127, True), (ROUTER_RUNTIME, 1, False), ("", 132, False)],
)
def test_router_for_a_newer_processor_gets_the_advice_to_name_an_image(
    world: ControlWorld, runtime: str, exit_code: int, is_advised: bool
) -> None:
    status = TaskStatus(state=TaskState.FAILED, container=ContainerStatus(exit_code=exit_code))
    advice = remedy(world.store, Task(spec=TaskSpec(runtime=runtime), status=status))
    assert advice.command.startswith("pyswarm router update --image") == is_advised


async def test_explanation_does_not_advise_to_read_the_output_of_a_task_that_could_not_start(
    world: ControlWorld,
) -> None:
    await put(world, "vm")
    await world.add_task("t1", await create(world), "id-vm", desired=TaskState.SHUTDOWN)
    status = TaskStatus(world.clock.now(), TaskState.FAILED, err="no such runtime", start_failed=True)
    await world.change(lambda tx: tx.update(replace(tx.task("t1"), status=status)))
    (found,) = failures(await world.control.explain_service("web")).values()
    assert "no such runtime: change the service's spec" in found


async def test_explanation_of_a_task_mentions_that_its_node_is_down(world: ControlWorld) -> None:
    await put(world, "vm", status=NodeStatus(NodeState.DOWN))
    await world.add_task("t1", await create(world), "id-vm", state=TaskState.RUNNING)
    shown = (await world.control.explain_task("t1")).message
    assert shown == "the task has a node; the task's state is running, but its node vm is down"
    lost = TaskStatus(world.clock.now(), TaskState.ORPHANED, "its node has been down for a day")
    await world.change(lambda tx: tx.update(replace(tx.task("t1"), status=lost)))
    shown = (await world.control.explain_task("t1")).message
    assert shown == "the task has a node; the task's state is orphaned: its node has been down for a day"


async def test_explanation_advises_to_correct_the_compose_file_if_an_image_of_a_stack_is_missing(
    world: ControlWorld,
) -> None:
    await put(world, "vm")
    container = ContainerSpec(image="ngnix", labels={"com.docker.stack.namespace": "shop"})
    service = await world.create(task=TaskSpec(container=container))
    await fail(world, service, "t1", "image ngnix is not on this node and cannot be pulled", TaskState.REJECTED)
    (found,) = failures(await world.control.explain_service("web")).values()
    assert "cannot be pulled: correct the image's name in the compose file and deploy the stack again;" in found


async def test_explanation_does_not_advise_to_exclude_the_only_allowed_node(world: ControlWorld) -> None:
    await put(world, "vm")
    service = await create(world, placement=Placement(constraints=("node.hostname == vm",)))
    await fail(world, service, "t1", "bind source path does not exist: /data", TaskState.REJECTED)
    (found,) = failures(await world.control.explain_service("web")).values()
    assert found.endswith(": create the path on vm")


@pytest.mark.parametrize(
    ("restart", "state", "ends", "is_reported"),
    [
        (RestartPolicy(), TaskState.FAILED, 1, False),
        (NEVER, TaskState.FAILED, 1, True),
        (NEVER, TaskState.SHUTDOWN, 1, False),
        (ONCE, TaskState.FAILED, 1, False),
        (ONCE, TaskState.FAILED, 2, True),
    ],
)
async def test_explanation_reports_tasks_that_the_restart_policy_does_not_restart(
    world: ControlWorld, restart: RestartPolicy, state: TaskState, ends: int, is_reported: bool
) -> None:
    await put(world, "vm")
    service = await create(world, restart=restart)
    for number in range(ends):
        await fail(world, service, f"t{number}", "task: non-zero exit (1)", state)
    shown = (await world.control.explain_service("web")).message
    assert ("1 task ended and will not be restarted, because of the restart policy; " in shown) == is_reported


async def test_only_recent_failures_of_the_present_spec_are_reported(world: ControlWorld) -> None:
    await put(world, "vm")
    await put(world, "vm2")
    service = await create(world)
    await fail(world, service, "t1", "the first", TaskState.FAILED)
    world.clock.advance(290 * SECOND)
    await fail(world, service, "t2", "the second", TaskState.FAILED)
    await fail(world, service, "t3", "another", TaskState.REJECTED, "vm2")
    await world.add_task("t4", service, "id-vm2")
    shown = failures(await world.control.explain_service("web"))
    assert shown["vm"].startswith("2 tasks failed in the last 4m50s: the second: ")
    assert shown["vm2"].startswith("1 task rejected in the last 1s: another: ")
    world.clock.advance(10 * SECOND)
    shown = failures(await world.control.explain_service("web"))
    assert shown["vm"].startswith("1 task failed in the last 10s: the second: ")
    await world.change_service(service, replicas=2)
    assert failures(await world.control.explain_service("web")) == shown, "more replicas must not clear the failures"
    await world.change_service(service, task=TaskSpec(container=ContainerSpec(image="nginx:2")))
    explanation = await world.control.explain_service("web")
    assert failures(explanation) == {"vm": "", "vm2": ""}
    assert explanation.message == "no task of web waits for a node"


async def test_failure_keeps_its_time_when_the_task_changes_later(world: ControlWorld) -> None:
    await put(world, "vm")
    service = await create(world)
    await fail(world, service, "old", "the first", TaskState.REJECTED)
    world.clock.advance(3600 * SECOND)
    await fail(world, service, "young", "the second", TaskState.REJECTED)
    world.clock.advance(20 * SECOND)
    for name in ("old", "young"):
        await world.change(lambda tx, name=name: tx.update(replace(tx.task(name), desired_state=TaskState.REMOVE)))
    world.clock.advance(5 * SECOND)
    shown = failures(await world.control.explain_service("web"))
    assert shown["vm"].startswith("1 task rejected in the last 25s: the second: ")


async def test_failure_expires_in_time_although_the_nodes_clock_is_ahead(world: ControlWorld) -> None:
    await put(world, "vm")
    service = await create(world)
    await fail(world, service, "t1", "the first", TaskState.FAILED, ahead=3600 * SECOND)
    world.clock.advance(10 * SECOND)
    shown = failures(await world.control.explain_service("web"))
    assert shown["vm"].startswith("1 task failed in the last 10s: the first: ")
    world.clock.advance(290 * SECOND)
    assert failures(await world.control.explain_service("web")) == {"vm": ""}


async def test_explanation_of_a_waiting_service_names_failures_of_its_dependency(world: ControlWorld) -> None:
    await put(world, "vm")
    job = await create(world)
    condition = DependencyCondition.SERVICE_COMPLETED_SUCCESSFULLY
    await world.create(name="shop", depends_on=(ServiceDependency("web", condition),))
    waits = "no task of shop starts yet: shop waits for service web to complete"
    assert (await world.control.explain_service("shop")).message == waits
    await fail(world, job, "t1", "task: non-zero exit (1)", TaskState.FAILED)
    message = (await world.control.explain_service("shop")).message
    assert message == f"{waits}; web: 1 task failed in the last 1s: task: non-zero exit (1)"


async def test_explanation_counts_failed_and_rejected_tasks_together(world: ControlWorld) -> None:
    await put(world, "vm")
    service = await create(world)
    await fail(world, service, "t1", "the first", TaskState.FAILED)
    await fail(world, service, "t2", "the second", TaskState.REJECTED)
    shown = failures(await world.control.explain_service("web"))
    assert shown["vm"].startswith("2 tasks failed or rejected in the last 1s: the second: ")


async def test_explanation_names_the_key_restart_if_a_command_of_a_stack_ends(world: ControlWorld) -> None:
    await put(world, "vm")
    container = ContainerSpec(image="seed", labels={"com.docker.stack.namespace": "shop"})
    await fail(world, await world.create(task=TaskSpec(container=container)), "t1", "", TaskState.COMPLETE)
    assert 'set `restart: "no"`' in failures(await world.control.explain_service("web"))["vm"]


async def test_exit_code_0_is_a_failure_if_the_command_should_keep_running(world: ControlWorld) -> None:
    await put(world, "vm")
    service = await create(world)
    for number in range(3):
        await fail(world, service, f"t{number}", "", TaskState.COMPLETE)
    found = "3 tasks ended with exit code 0 in the last 1s: the command of a service should keep running"
    explanation = await world.control.explain_service("web")
    assert explanation.message == f"no task of web waits for a node; {found}"
    assert failures(explanation)["vm"].startswith(f"{found}: ")
    assert "--mode replicated-job" in failures(explanation)["vm"]
    shown = (await world.control.explain_task("t0")).message
    assert shown.startswith(
        "the task has a node; the task's state is complete: the command of a service should keep running"
    )
    assert "--mode replicated-job" in shown


@pytest.mark.parametrize(
    "ends_well",
    [
        {"task": TaskSpec(container=ContainerSpec(image="nginx"), restart=RestartPolicy(RestartCondition.ON_FAILURE))},
        {"mode": ServiceMode.REPLICATED_JOB},
    ],
)
async def test_exit_code_0_is_a_success_if_the_command_may_end(
    world: ControlWorld, ends_well: dict[str, object]
) -> None:
    await put(world, "vm")
    service = await world.create(**ends_well)
    await fail(world, service, "t1", "", TaskState.COMPLETE)
    explanation = await world.control.explain_service("web")
    assert failures(explanation) == {"vm": ""}
    assert "exit code 0" not in explanation.message
    assert (await world.control.explain_task("t1")).message == "the task has a node; the task's state is complete"


async def test_explanation_reports_ports_that_nodes_cannot_serve(world: ControlWorld) -> None:
    taken = "port 8080 cannot be served: another program on this node uses it"
    await put(world, "a", port_errors=(PortError(8080, taken), PortError(9090, "port 9090 cannot be served")))
    await put(world, "b")
    await put(world, "gone", port_errors=(PortError(8080, taken),), status=NodeStatus(NodeState.DOWN))
    ports = (PortConfig(target_port=80, published_port=8080),)
    service = await world.create()
    await world.change(lambda tx: tx.update(replace(tx.service(service.id), endpoint=Endpoint(ports))))
    explanation = await world.control.explain_service("web")
    assert explanation.message == "no task of web waits for a node; 1 node cannot serve a published port of web"
    assert failures(explanation) == {
        "a": f"{taken}: stop the program that uses the port on a, {OTHER_PORT}",
        "b": "",
        "gone": "",
    }


async def test_explanation_advises_to_use_another_node_if_the_kernel_cannot_forward_sctp(world: ControlWorld) -> None:
    await put(world, "a", port_errors=(PortError(53, "port 53/sctp cannot be served: REASON", Protocol.SCTP),))
    service = await world.create()
    ports = (PortConfig(protocol=Protocol.SCTP, target_port=53, published_port=53),)
    await world.change(lambda tx: tx.update(replace(tx.service(service.id), endpoint=Endpoint(ports))))
    advice = (
        "connect clients to another node, or see why the kernel of a does not forward ports: "
        "pyswarm node inspect --pretty a"
    )
    assert failures(await world.control.explain_service("web")) == {
        "a": f"port 53/sctp cannot be served: REASON: {advice}"
    }
