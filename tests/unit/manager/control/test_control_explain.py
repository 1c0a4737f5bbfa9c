"""Explanations of waiting tasks, and dry runs of new services."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from core.clock import SECOND
from core.errors import AlreadyExists, InvalidArgument, NotFound
from core.model import (
    Availability,
    ContainerSpec,
    Endpoint,
    Explanation,
    GenericResource,
    LogDriver,
    Network,
    NetworkError,
    NetworkReference,
    NetworkSpec,
    NodeState,
    NodeStatus,
    Placement,
    Platform,
    Plugin,
    PortConfig,
    Protocol,
    PublishMode,
    ResourceRequirements,
    Resources,
    Role,
    ServiceMode,
    Subnet,
    TaskSpec,
    TaskState,
)
from tests.support.memory.control_world import ControlWorld, make_spec
from tests.support.memory.explaining import GIB, create, put


@pytest.fixture
def world() -> ControlWorld:
    return ControlWorld()


def reserving(cpus: float = 0, memory: int = 0, **generic: int) -> ResourceRequirements:
    kinds = tuple(GenericResource(kind, value=number) for kind, number in generic.items())
    return ResourceRequirements(reservations=Resources(int(cpus * 10**9), memory, kinds))


def reasons(explanation: Explanation) -> dict[str, list[str]]:
    return {
        node.hostname: [reason for objection in node.objections for reason in objection.reasons]
        for node in explanation.nodes
    }


def wants(*constraints: str) -> Callable[[], dict[str, object]]:
    return lambda: {"placement": Placement(constraints=constraints)}


@pytest.mark.parametrize(
    ("node", "task", "expected"),
    [
        ({}, {}, []),
        (
            {"availability": Availability.DRAIN},
            {},
            ["its availability is drain: pyswarm node update --availability active vm"],
        ),
        (
            {"status": NodeStatus(NodeState.DOWN, "heartbeat failure")},
            {},
            ["is down (heartbeat failure): start or reconnect it"],
        ),
        ({}, {"resources": reserving(cpus=6)}, ["needs 2 more CPUs; 4 of 4 free"]),
        ({}, {"resources": reserving(cpus=4.5)}, ["needs 0.5 more CPUs; 4 of 4 free"]),
        ({}, {"resources": reserving(memory=9 * GIB)}, ["needs 1GiB more memory; 8GiB of 8GiB free"]),
        (
            {"resources": Resources(10**9, GIB, (GenericResource("gpu", "A"), GenericResource("gpu", "B")))},
            {"resources": reserving(gpu=3, ssd=1)},
            ["needs 1 more gpu; 2 of 2 free", "needs 1 more ssd; 0 of 0 free"],
        ),
        (
            {"plugins": (Plugin("Log", "json-file"),)},
            {"log_driver": LogDriver("splunk")},
            ["its engine has no log plugin splunk: docker plugin install splunk on that node"],
        ),
        (
            {"labels": {"zone": "b"}},
            wants("node.labels.zone==a")(),
            ["label zone is b, but the constraint requires zone=a: pyswarm node update --label-add zone=a vm"],
        ),
        (
            {},
            wants("node.labels.zone==a")(),
            ["label zone is not set, but the constraint requires zone=a: pyswarm node update --label-add zone=a vm"],
        ),
        (
            {"labels": {"zone": "a"}},
            wants("node.labels.zone!=a")(),
            ["label zone is a, but the constraint excludes zone=a: pyswarm node update --label-rm zone vm"],
        ),
        (
            {"engine_labels": {"disk": "hdd"}},
            wants("engine.labels.disk==ssd")(),
            [
                "engine label disk is hdd, but the constraint requires disk=ssd: "
                "change the label in the engine's daemon.json"
            ],
        ),
        (
            {},
            wants("node.role==manager")(),
            ["node.role is worker, but the constraint requires manager: pyswarm node promote vm"],
        ),
        (
            {"role": Role.MANAGER},
            wants("node.role==worker")(),
            ["node.role is manager, but the constraint requires worker"],
        ),
        ({}, wants("node.hostname==other")(), ["node.hostname is vm, but the constraint requires other"]),
        ({}, wants("node.ip==10.0.0.0/8")(), ["node.ip is unknown, but the constraint requires 10.0.0.0/8"]),
        (
            {},
            wants("node.rule==manager", "Node.lables.Zone!=a")(),
            [
                "constraint node.rule==manager has an unknown key (did you mean node.role?)",
                "constraint Node.lables.Zone!=a has an unknown key (did you mean node.labels.Zone?)",
            ],
        ),
        (
            {},
            wants("node.colour==red")(),
            [
                "constraint node.colour==red has an unknown key (valid keys: node.id, node.hostname, node.role, "
                "node.ip, node.platform.os, node.platform.arch, node.labels.NAME, engine.labels.NAME)"
            ],
        ),
        (
            {},
            {"placement": Placement(platforms=(Platform("arm64", "linux"),))},
            ["runs linux/amd64, the image is for linux/arm64: use an image for both platforms"],
        ),
        (
            {"availability": Availability.PAUSE},
            {"resources": reserving(cpus=5)},
            [
                "its availability is pause: pyswarm node update --availability active vm",
                "needs 1 more CPU; 4 of 4 free",
            ],
        ),
    ],
)
async def test_explanation_says_why_a_node_cannot_run_the_service(
    world: ControlWorld, node: dict[str, object], task: dict[str, object], expected: list[str]
) -> None:
    await put(world, "vm", **node)
    await create(world, **task)
    assert reasons(await world.control.explain_service("web")) == {"vm": expected}


async def test_resources_of_running_tasks_are_not_free(world: ControlWorld) -> None:
    await put(world, "vm", resources=Resources(4 * 10**9, 8 * GIB, (GenericResource("gpu", "A"),)))
    service = await create(world, resources=reserving(cpus=2.5, gpu=1), placement=Placement(max_replicas=1))
    await world.add_task("t1", service, "id-vm")
    explanation = await world.control.explain_service("web")
    assert reasons(explanation)["vm"] == [
        "needs 1 more CPU; 1.5 of 4 free",
        "has 1 task of the service, and the limit is 1: pyswarm service update --replicas-max-per-node 2 web",
    ]
    assert explanation.nodes[0].tasks == 1


async def test_explanation_names_the_task_that_uses_a_host_port(world: ControlWorld) -> None:
    await put(world, "vm")
    port = PortConfig(target_port=80, published_port=8080, publish_mode=PublishMode.HOST)
    explanation = await world.control.dry_run_service(make_spec(ports=[port], replicas=2))
    (reason,) = reasons(explanation)["vm"]
    assert reason.startswith("its port 8080/tcp is used by task ")
    assert explanation.nodes[0].planned == 1


@pytest.mark.parametrize(
    ("node", "expected"),
    [
        ({"network_features": ("overlay", "wireguard")}, []),
        (
            {"network_features": ("overlay",)},
            ["cannot encrypt networks: it has not reported that it supports encrypted networks"],
        ),
        (
            {"network_problems": ("the kernel has no VXLAN: load the module vxlan",)},
            ["cannot connect containers to networks: the kernel has no VXLAN: load the module vxlan"],
        ),
        ({}, ["cannot connect containers to networks: it has not reported that it supports networks"]),
    ],
)
async def test_explanation_names_missing_network_features(
    world: ControlWorld, node: dict[str, object], expected: list[str]
) -> None:
    await world.change(lambda tx: tx.create(Network(id="n", spec=NetworkSpec(name="n", options={"encrypted": ""}))))
    await put(world, "vm", **node)
    await create(world, networks=(NetworkReference("n"),))
    assert reasons(await world.control.explain_service("web")) == {"vm": expected}


async def test_explanation_names_nodes_that_cannot_run_a_service_with_an_sctp_port(world: ControlWorld) -> None:
    await put(world, "vm")
    await world.create(ports=[PortConfig(protocol=Protocol.SCTP, target_port=80, published_port=80)])
    assert reasons(await world.control.explain_service("web")) == {
        "vm": ["cannot connect containers to networks: it has not reported that it supports networks"]
    }


async def test_explanation_names_a_network_that_a_node_cannot_set_up(world: ControlWorld) -> None:
    for name in ("n", "other"):
        await world.change(lambda tx, name=name: tx.create(Network(id=name, spec=NetworkSpec(name=name))))
    errors = (NetworkError("n", "network n: no VXLAN device"), NetworkError("other", "unrelated"))
    await put(world, "vm", network_features=("overlay",), network_errors=errors)
    await create(world, networks=(NetworkReference("n"),))
    (node,) = (await world.control.explain_service("web")).nodes
    assert node.failures == "network n: no VXLAN device"


@pytest.mark.parametrize(
    ("node", "expected"),
    [
        ({"network_features": ("overlay",)}, ""),
        (
            {
                "network_features": ("overlay",),
                "network_errors": (NetworkError("i", "network ingress: no VXLAN device"),),
            },
            "network ingress: no VXLAN device",
        ),
        (
            {"network_problems": ("the kernel has no VXLAN: load the module vxlan",)},
            "tasks do not see the addresses of clients that connect to this node: "
            "the kernel has no VXLAN: load the module vxlan",
        ),
        (
            {},
            "tasks do not see the addresses of clients that connect to this node: "
            "it has not reported that it supports networks",
        ),
    ],
)
async def test_explanation_names_nodes_without_the_ingress_network(
    world: ControlWorld, node: dict[str, Any], expected: str
) -> None:
    await world.change(lambda tx: tx.create(Network(id="i", spec=NetworkSpec(name="ingress", ingress=True))))
    await put(world, "vm", **node)
    service = await create(world)
    await world.change(lambda tx: tx.update(replace(service, endpoint=Endpoint((PortConfig(published_port=80),)))))
    (fit,) = (await world.control.explain_service("web")).nodes
    assert fit.failures == expected


async def test_explanation_names_a_network_without_free_addresses(world: ControlWorld) -> None:
    small = NetworkSpec(name="small", subnets=(Subnet("192.168.7.0/29"),))
    await world.change(lambda tx: tx.create(Network(id="n", spec=small)))
    await put(world, "vm", network_features=("overlay",))
    task = TaskSpec(container=ContainerSpec(image="nginx"), networks=(NetworkReference("n"),))
    explanation = await world.control.dry_run_service(make_spec(task=task, replicas=7))
    assert explanation.message.startswith(
        "3 of 7 tasks of web would wait for a node: network small has no free address: remove services or replicas"
    )
    assert [node.planned for node in explanation.nodes] == [4]


async def test_explanation_reports_a_node_with_a_broken_connection(world: ControlWorld) -> None:
    await put(world, "vm")
    await create(world)
    world.suspects.add("id-vm")
    (reason,) = reasons(await world.control.explain_service("web"))["vm"]
    assert reason.startswith("its connection broke a moment ago")


async def test_explanation_of_a_service_has_the_number_of_waiting_tasks(world: ControlWorld) -> None:
    await put(world, "b")
    await put(world, "a", availability=Availability.DRAIN)
    service = await create(world)
    explanation = await world.control.explain_service("web")
    assert (explanation.waiting, explanation.message) == (0, "no task of web waits for a node")
    assert [node.hostname for node in explanation.nodes] == ["a", "b"]
    await world.add_task("t1", service, "id-b")
    await world.add_task("t2", service, state=TaskState.PENDING, slot=2)
    explanation = await world.control.explain_service(service.id)
    assert explanation.waiting == 1
    assert explanation.message.startswith("1 of 2 tasks of web waits for a node")
    assert explanation.service_id == service.id


async def test_verb_agrees_with_the_number_of_waiting_tasks(world: ControlWorld) -> None:
    service = await create(world)
    messages = []
    for slot in (1, 2):
        await world.add_task(f"t{slot}", service, state=TaskState.PENDING, slot=slot)
        messages.append((await world.control.explain_service("web")).message.partition(":")[0])
    assert messages == ["1 of 1 task of web waits for a node", "2 of 2 tasks of web wait for a node"]


async def test_explanation_of_a_task_lists_the_nodes_that_the_task_may_use(world: ControlWorld) -> None:
    await put(world, "a", availability=Availability.PAUSE)
    await put(world, "b")
    service = await create(world)
    await world.add_task("free", service, state=TaskState.PENDING)
    await world.add_task("given", service, "id-a", state=TaskState.PENDING, slot=0)
    await world.add_task("runs", service, "id-b", slot=2)
    assert list(reasons(await world.control.explain_task("free"))) == ["a", "b"]
    given = await world.control.explain_task("given")
    assert list(reasons(given)) == ["a"]
    assert given.waiting == 1
    runs = await world.control.explain_task("runs")
    assert (runs.waiting, runs.message, runs.nodes) == (0, "the task has a node; the task's state is running", ())


async def test_explanation_of_a_slot_is_about_its_newest_task(world: ControlWorld) -> None:
    service = await create(world)
    await world.add_task("failed", service, state=TaskState.FAILED, slot=2)
    world.clock.advance(SECOND)
    await world.add_task("waits", service, state=TaskState.PENDING, slot=2)
    assert (await world.control.explain_task("web.2")).waiting == 1
    with pytest.raises(NotFound):
        await world.control.explain_task("web.3")


async def test_explanation_of_an_unknown_object_raises_not_found(world: ControlWorld) -> None:
    with pytest.raises(NotFound):
        await world.control.explain_service("nothing")
    with pytest.raises(NotFound):
        await world.control.explain_task("nothing")


@pytest.mark.parametrize(
    ("fields", "planned", "waiting"),
    [
        ({"replicas": 4}, {"a": 2, "b": 2, "paused": 0}, 0),
        ({"mode": ServiceMode.GLOBAL}, {"a": 1, "b": 1, "paused": 0}, 0),
        ({"mode": ServiceMode.REPLICATED_JOB, "total_completions": 5, "max_concurrent": 3}, {"a": 2, "b": 1}, 0),
        ({"replicas": 9, "task": reserving(cpus=1)}, {"a": 4, "b": 4, "paused": 0}, 1),
    ],
)
async def test_dry_run_returns_the_planned_nodes_and_changes_nothing(
    world: ControlWorld, fields: dict[str, object], planned: dict[str, int], waiting: int
) -> None:
    for name in ("a", "b"):
        await put(world, name)
    await put(world, "paused", availability=Availability.PAUSE)
    if "task" in fields:
        fields = {**fields, "task": TaskSpec(container=ContainerSpec(image="nginx"), resources=fields["task"])}
    before = world.store.index
    explanation = await world.control.dry_run_service(make_spec(**fields))
    assert {node.hostname: node.planned for node in explanation.nodes}.items() >= planned.items()
    assert sum(node.planned for node in explanation.nodes) == sum(planned.values())
    assert explanation.waiting == waiting
    assert ("would wait for a node: no suitable node" in explanation.message) is bool(waiting)
    assert world.store.index == before
    assert list(world.store.services()) == []
    assert list(world.store.tasks()) == []


async def test_dry_run_says_whether_the_service_would_have_tasks(world: ControlWorld) -> None:
    await put(world, "a")
    some = await world.control.dry_run_service(make_spec("web"))
    assert some.message == "every task of web would get a node"
    none = await world.control.dry_run_service(make_spec("web", replicas=0))
    assert none.message == "web would have no tasks"


async def test_dry_run_raises_the_errors_of_a_creation(world: ControlWorld) -> None:
    await world.create("web")
    with pytest.raises(AlreadyExists):
        await world.control.dry_run_service(make_spec("web"))
    with pytest.raises(InvalidArgument):
        await world.control.dry_run_service(make_spec("no name"))


async def test_dry_run_does_not_schedule_existing_tasks(world: ControlWorld) -> None:
    await world.add_node("m", Role.MANAGER)
    service = await world.create("web")
    await world.add_task("t1", service, state=TaskState.PENDING)
    explanation = await world.control.dry_run_service(make_spec("other"))
    assert explanation.nodes[0].planned == 1
    task = world.store.task("t1")
    assert task is not None
    assert task.node_id == ""
