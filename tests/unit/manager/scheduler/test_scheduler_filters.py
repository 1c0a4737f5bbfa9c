"""Generic resources, plugins, the limit of tasks per node, and options that need a newer agent.

The ids in the test names refer to docs/internals/swarm-behaviour.md.
"""

from dataclasses import replace

import pytest

from core.model import (
    BindOptions,
    GenericResource,
    Mount,
    MountType,
    Network,
    NetworkSpec,
    NodeSpec,
    Plugin,
    PortConfig,
    Protocol,
    PublishMode,
    ResourceRequirements,
    Resources,
    TaskState,
    VolumeOptions,
)
from manager.scheduler.node_info import Claim, NodeInfo
from manager.scheduler.requirements import Requirements, requirements_of
from tests.support.memory.scheduling import Scheduling, waiting_task
from tests.support.memory.small_cluster import SmallCluster, spec
from tests.support.memory.stage import make_node

GPUS = [GenericResource("gpu", name) for name in ("UUID1", "UUID2", "UUID3")]
NO_RESOURCES = "no suitable node (insufficient resources on 1 node)"


def names(stage: Scheduling, task_id: str) -> list[str]:
    return [resource.id for resource in stage.task(task_id).generic]


def test_SCH_12_task_waits_for_free_units_of_a_generic_resource():
    stage = Scheduling()
    stage.put(make_node("node", generic=[GenericResource("ssd", value=3)]))
    first, second = stage.waiting("a", 2, generic={"ssd": 2})
    stage.run()
    assert stage.task(first).generic == (GenericResource("ssd", value=2),)
    assert stage.reason(second) == NO_RESOURCES
    stage.becomes(first, TaskState.FAILED)
    stage.run()
    assert stage.node_of(second) == "node"


def test_SCH_24_named_resource_is_assigned_to_one_task():
    stage = Scheduling()
    stage.put(make_node("node", generic=GPUS))
    first, second = stage.waiting("a", 2, generic={"gpu": 1})
    stage.run()
    (third,) = stage.waiting("b", generic={"gpu": 2})
    stage.run()
    assert sorted(names(stage, first) + names(stage, second)) == ["UUID1", "UUID2"]
    assert stage.reason(third) == NO_RESOURCES
    stage.becomes(first, TaskState.COMPLETE)
    stage.run()
    assert sorted(names(stage, second) + names(stage, third)) == ["UUID1", "UUID2", "UUID3"]


def test_SCH_24_task_with_a_preset_node_gets_its_resources():
    stage = Scheduling()
    stage.put(make_node("node", generic=GPUS))
    (task_id,) = stage.waiting("global", node_id="node", generic={"gpu": 1})
    stage.run()
    assert names(stage, task_id) == ["UUID1"]


def test_SCH_24_new_leader_respects_assigned_resources():
    stage = Scheduling()
    stage.put(make_node("node", generic=GPUS))
    stage.waiting("a", 2, generic={"gpu": 1})
    stage.run()
    successor = Scheduling()
    successor.tx = stage.tx
    (task_id,) = successor.waiting("b", generic={"gpu": 1})
    successor.run()
    assert names(successor, task_id) == ["UUID3"]


@pytest.mark.parametrize(
    ("before", "after", "free"),
    [
        (GPUS, [GenericResource("gpu", value=3)], 1),
        ([GenericResource("gpu", value=3)], GPUS, 1),
        (GPUS, GPUS[:2], 0),
        (GPUS, [GenericResource("gpu", value=1)], 0),
        (GPUS, [], 0),
    ],
)
def test_SCH_24_used_resources_stay_reserved_after_the_node_changes_its_resources(
    before: list[GenericResource], after: list[GenericResource], free: int
):
    stage = Scheduling()
    stage.put(make_node("node", generic=before))
    stage.waiting("a", 2, generic={"gpu": 1})
    stage.run()
    stage.put(make_node("node", generic=after))
    stage.waiting("b", 2, generic={"gpu": 1})
    stage.run()
    assert stage.where("b")["node"] == free


def test_SCH_23_released_generic_resources_are_free_again():
    info = NodeInfo(make_node("node", generic=[*GPUS, GenericResource("ssd", value=3)]))
    free = dict(info.generic)
    claim = Claim(
        "a", Requirements(generic=(("gpu", 2), ("ssd", 1))), (*GPUS[:2], GenericResource("ssd", value=1)), True
    )
    info.hold("t", claim)
    assert info.generic == {"gpu": 1, "ssd": 2}
    assert info.assign_generic_resources([("gpu", 1)]) == (GPUS[2],)
    info.release("t")
    assert info.generic == free


VOLUME = Mount(MountType.VOLUME, "data", "/data", volume=VolumeOptions(driver="rexray"))


@pytest.mark.parametrize(
    ("wishes", "plugins", "fits"),
    [
        ({"mounts": [VOLUME]}, [("Volume", "local")], False),
        ({"mounts": [VOLUME]}, [("Volume", "rexray")], True),
        ({"mounts": [VOLUME]}, [("Volume", "rexray:latest")], True),
        ({"mounts": [VOLUME]}, [("Volume", "rexray:v2")], False),
        ({"mounts": [VOLUME]}, [("Network", "rexray")], False),
        ({"mounts": [Mount(MountType.VOLUME, "data", "/data")]}, [], True),
        ({"mounts": [Mount(MountType.VOLUME, "data", "/data", volume=VolumeOptions(driver="local"))]}, [], True),
        ({"mounts": [Mount(MountType.BIND, "/a", "/b", bind=BindOptions())]}, [], True),
        ({"log_driver": "splunk"}, [("Log", "json-file")], False),
        ({"log_driver": "splunk"}, [("Log", "json-file"), ("Log", "splunk")], True),
        ({"log_driver": "splunk"}, [("Volume", "local")], True),
        ({"log_driver": "none"}, [("Log", "json-file")], True),
        ({"log_driver": ""}, [("Log", "json-file")], True),
    ],
)
def test_SCH_20_node_must_have_the_requested_drivers(wishes: dict, plugins: list[tuple[str, str]], fits: bool):
    stage = Scheduling()
    stage.put(make_node("node", plugins=[Plugin(*pair) for pair in plugins]))
    (task_id,) = stage.waiting("a", **wishes)
    stage.run()
    if fits:
        assert stage.node_of(task_id) == "node"
    else:
        assert stage.reason(task_id) == "no suitable node (missing plugin on 1 node)"


def test_SCH_22_max_replicas_limits_the_tasks_on_a_node():
    stage = Scheduling()
    for number in range(2):
        stage.put(make_node(f"node{number}"))
    stage.waiting("other", 3)
    ids = stage.waiting("a", 5, max_replicas=2)
    stage.run()
    assert stage.where("a") == {"node0": 2, "node1": 2}
    (waiting,) = [task_id for task_id in ids if not stage.task(task_id).node_id]
    assert stage.reason(waiting) == "no suitable node (max replicas per node limit exceeded on 2 nodes)"
    stage.put(make_node("node2"))
    stage.run()
    assert stage.node_of(waiting) == "node2"


def test_SCH_22_max_replicas_ignores_stopping_tasks():
    stage = Scheduling()
    stage.put(make_node("node"))
    first, second = stage.waiting("a", 2, max_replicas=1)
    stage.run()
    assert not stage.task(second).node_id
    stage.becomes(first, TaskState.RUNNING, TaskState.SHUTDOWN)
    stage.run()
    assert stage.node_of(second) == "node"


def test_SCH_22_max_replicas_counts_each_service_separately():
    stage = Scheduling()
    stage.put(make_node("node"))
    stage.waiting("a", 2, max_replicas=2)
    stage.waiting("b", 2, max_replicas=2)
    stage.run()
    assert (stage.where("a"), stage.where("b")) == ({"node": 2}, {"node": 2})


def test_filters_are_checked_in_the_order_of_docker_swarm():
    stage = Scheduling()
    stage.put(make_node("node", spec=NodeSpec(labels={"disk": "hdd"})))
    held = waiting_task("held", "held", node_id="node", host_ports=[80])
    stage.put(replace(held, status=replace(held.status, state=TaskState.RUNNING)))
    wishes = {
        "host_ports": [80],
        "constraints": ["node.labels.disk==ssd"],
        "mounts": [VOLUME],
        "generic": {"gpu": 1},
    }
    reasons = ["host-mode port already in use", "scheduling constraints not satisfied", "missing plugin"]
    for number, reason in enumerate([*reasons, "insufficient resources"], start=1):
        (task_id,) = stage.waiting(f"s{number}", **dict(list(wishes.items())[:number]))
        stage.run()
        assert stage.reason(task_id) == f"no suitable node ({reason} on 1 node)"


@pytest.mark.parametrize(
    ("features", "running"),
    [
        ((), []),
        (("overlay",), ["plain"]),
        (("overlay", "wireguard"), ["plain", "encrypted"]),
        (("overlay", "ipv6"), ["plain", "ipv6"]),
    ],
)
def test_networks_need_a_node_that_supports_them(features: tuple[str, ...], running: list[str]):
    stage = Scheduling()
    node = make_node("node")
    stage.put(replace(node, description=replace(node.description, network_features=features)))
    ids = {}
    for name, settings in (("plain", {}), ("encrypted", {"options": {"encrypted": ""}}), ("ipv6", {"ipv6": True})):
        stage.put(Network(id=name, spec=NetworkSpec(name=name, **settings)))
        (ids[name],) = stage.waiting(name, networks=[name])
        stage.run()
    assert [name for name, task_id in ids.items() if stage.node_of(task_id)] == running
    assert {stage.reason(task_id) for name, task_id in ids.items() if name not in running} <= {
        "no suitable node (the service's networks not supported on 1 node)"
    }


@pytest.mark.parametrize(
    ("protocol", "mode", "features"),
    [
        (Protocol.SCTP, PublishMode.INGRESS, ("overlay",)),
        (Protocol.SCTP, PublishMode.HOST, ()),
        (Protocol.TCP, PublishMode.INGRESS, ()),
    ],
)
def test_task_needs_a_node_in_the_ingress_network_if_only_the_kernel_forwards_its_port(
    protocol: Protocol, mode: PublishMode, features: tuple[str, ...]
):
    port = PortConfig(protocol=protocol, target_port=80, published_port=80, publish_mode=mode)
    assert requirements_of(replace(waiting_task("a", "a"), ports=(port,))).network_features == features


@pytest.mark.parametrize("units", [GPUS[:1], [GenericResource("gpu", value=1)]])
def test_SCH_24_reservation_of_0_needs_the_kind_and_takes_nothing(units: list[GenericResource]):
    cluster = SmallCluster()
    cluster.put_node(make_node("plain"))

    def reserving(name: str, replicas: int, number: int) -> str:
        reservations = Resources(generic=(GenericResource("gpu", value=number),))
        return cluster.create(spec(replicas, name=name, resources=ResourceRequirements(reservations=reservations))).id

    shared = reserving("shared", 2, 0)
    assert {task.status.err for task in cluster.live(shared)} == {NO_RESOURCES}
    cluster.put_node(make_node("card", generic=units))
    cluster.run_agents()
    services = [shared, reserving("own", 1, 1), reserving("later", 1, 0)]
    cluster.run_agents()
    cluster.change_leader()
    cluster.run_agents()
    tasks = [task for service in services for task in cluster.tasks(service)]
    assert [(task.node_id, task.status.state) for task in tasks] == [("card", TaskState.RUNNING)] * 4
    assert tasks[0].generic == tuple(unit for unit in units if unit.id)
