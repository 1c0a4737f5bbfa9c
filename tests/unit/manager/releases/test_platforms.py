"""Releases and updates of global services on nodes of several platforms."""

from dataclasses import replace

import pytest

from core.model import Placement, Platform, ServiceMode, ServiceSpec, UpdateConfig, UpdateState
from core.settings.releases import State
from manager.orchestrator.update_status import state_of
from manager.rules.platforms import is_among, spec_platforms
from tests.support.memory.releases import server
from tests.support.memory.shop import Shop
from tests.support.memory.stage import make_node

AMD, ARM = {"node-0", "node-1"}, {"pi"}


@pytest.fixture(params=[False, True], ids=["one leader", "new leaders"])
def shop(request: pytest.FixtureRequest) -> Shop:
    shop = Shop(changes_leader=request.param)
    for name in AMD | ARM:
        node = make_node(name)
        platform = Platform("aarch64" if name in ARM else "x86_64", "linux")
        shop.put_node(replace(node, description=replace(node.description, platform=platform)))
    return shop


def agent(image: str, *architectures: str, mode: ServiceMode = ServiceMode.GLOBAL) -> ServiceSpec:
    made = server("agent", image, update=None if mode.is_job else UpdateConfig())
    placement = Placement(platforms=tuple(Platform(name, "linux") for name in architectures))
    return replace(made, mode=mode, replicas=None, task=replace(made.task, placement=placement))


def images_by_node(shop: Shop) -> dict[str, str]:
    return {task.node_id: task.spec.container.image for task in shop.live(shop.named("agent").id)}


def test_release_of_a_global_service_succeeds_on_the_nodes_that_suit(shop: Shop) -> None:
    assert shop.deploy(agent("agent:1", "amd64"), server("web", "web:1")).state == State.SUCCEEDED
    assert images_by_node(shop) == dict.fromkeys(AMD, "agent:1")


def test_global_job_completes_on_the_nodes_that_suit(shop: Shop) -> None:
    job = agent("m:1", "arm64", mode=ServiceMode.GLOBAL_JOB)
    assert shop.deploy(job, server("web", "web:1", after="agent")).state == State.SUCCEEDED
    assert {task.node_id for task in shop.tasks(shop.named("agent").id)} == ARM


def test_new_images_leave_a_platform_and_return_to_it(shop: Shop) -> None:
    shop.deploy(agent("agent:1", "amd64", "arm64"))
    assert shop.deploy(agent("agent:2", "amd64")).state == State.SUCCEEDED
    assert images_by_node(shop) == dict.fromkeys(AMD, "agent:2")
    assert shop.deploy(agent("agent:3", "amd64", "arm64")).state == State.SUCCEEDED
    assert images_by_node(shop) == dict.fromkeys(AMD | ARM, "agent:3")


def test_release_of_an_image_for_no_node_is_reverted(shop: Shop) -> None:
    shop.deploy(agent("agent:1", "amd64"))
    shop.send(agent("agent:2", "s390x"), timeout=60 * 10**9)
    assert shop.finish(2).state == State.REVERTED
    assert images_by_node(shop) == dict.fromkeys(AMD, "agent:1")


def test_update_to_an_image_for_no_node_does_not_stop_all_tasks(shop: Shop) -> None:
    shop.deploy(agent("agent:1", "amd64", "arm64"))
    shop.update(shop.named("agent").id, agent("agent:2", "s390x"))
    shop.run(30)
    assert list(images_by_node(shop).values()).count("agent:1") == 2
    assert state_of(shop.named("agent")) is UpdateState.UPDATING


@pytest.mark.parametrize(
    ("listed", "suitable"),
    [
        (["", "arm64"], {"arm64", "armv7l"}),
        (["amd64", ""], {"amd64", "arm64", "armv7l"}),
        (["386", ""], {"amd64", "i686", "arm64", "armv7l"}),
        ([""], {"amd64", "i686", "arm64", "armv7l", "s390x"}),
    ],
)
def test_empty_architecture_beside_others_means_arm(listed: list[str], suitable: set[str]) -> None:
    wanted = spec_platforms(agent("agent:1", *listed).task)
    nodes = ("amd64", "i686", "arm64", "armv7l", "s390x")
    assert {name for name in nodes if is_among(Platform(name, "linux"), wanted)} == suitable
