import asyncio
from dataclasses import replace

import pytest

from core.errors import PermissionDenied
from core.model import (
    Blob,
    Config,
    ConfigSpec,
    ImageSpec,
    Network,
    NetworkSpec,
    Quota,
    ReleaseOptions,
    ReleaseRequest,
    ResourceRequirements,
    Resources,
    Secret,
    SecretSpec,
    ServiceMode,
    TaskLimits,
    Team,
    UpdateConfig,
    WantedService,
)
from core.settings.releases import State
from manager.finding import Code
from manager.teams.quota import usage_of
from pyswarm.daemon.metrics.teams import team_metrics
from tests.support.memory.releases import migration, request_for, server, submit
from tests.support.memory.shop import Shop
from tests.support.memory.shop_team import in_stack, new_world, put_team, request_id, set_team, team, web

M = 1 << 20
LIMITS = TaskLimits(nano_cpus=10**9, memory_bytes=100 * M)
SCALED = {"pyswarm.autoscale": "2-7", "pyswarm.autoscale.cpu": "0.5"}


@pytest.mark.parametrize(
    ("specs", "tasks", "memory"),
    [
        ([web(replicas=3)], 3, 300),
        ([web(replicas=2, resources=ResourceRequirements(Resources(memory_bytes=10 * M)))], 2, 20),
        ([web(resources=ResourceRequirements(None, Resources(memory_bytes=500 * M)))], 1, 500),
        ([web(labels=SCALED)], 7, 700),
        ([web(labels=SCALED, replicas=0)], 0, 0),
        ([web(mode=ServiceMode.REPLICATED_JOB, max_concurrent=4, total_completions=50)], 4, 400),
        ([web(mode=ServiceMode.GLOBAL)], 2, 200),
        ([web(labels=SCALED), web("shop_side", labels={"pyswarm.sidecar-of": "shop_web"})], 14, 1400),
        ([web("shopping_web", replicas=3)], 0, 0),
    ],
)
async def test_usage_counts_specs(specs: list, tasks: int, memory: int) -> None:
    world = await new_world(team(limits=LIMITS, allow=("global",), constraints=("node.id!=c",)))
    for name in "abc":
        await world.add_node(name)
    for spec in specs:
        await world.control.create_service(spec, request_id())
    usage = usage_of(world.store, world.store.named(Team, "shop"))
    assert (usage.tasks, usage.nano_cpus, usage.memory_bytes) == (tasks, tasks * 10**9, memory * M)


async def test_only_a_change_that_raises_usage_above_the_quota_is_refused() -> None:
    world = await new_world(team(quota=Quota(memory_bytes=500 * M), limits=LIMITS))
    service = await world.control.create_service(web(replicas=5), request_id())
    refusal = "has 500MiB of 500MiB, and would have 600MiB.* `pyswarm team update shop --max-memory"
    with pytest.raises(PermissionDenied, match=refusal):
        await world.change_service(service, replicas=6)
    with pytest.raises(PermissionDenied, match=refusal):
        await world.control.dry_run_service(web("shop_2"))
    assert [item.subject.name for item in await world.control.object_findings() if item.code is Code.QUOTA] == ["shop"]
    used, quota = ({item.labels["resource"]: item.value for item in one.samples} for one in team_metrics(world.store))
    assert (used["cpus"], used["memory"], quota) == (5, 500 * M, {"memory": 500 * M})
    await put_team(world, team(quota=Quota(memory_bytes=100 * M), limits=LIMITS))
    await world.change_service(service, labels={"a": "b"})
    service = await world.change_service(service, replicas=4)
    with pytest.raises(PermissionDenied, match="quota"):
        await world.control.rollback_service(service.id, service.meta.version)


async def test_objects_and_images_count() -> None:
    world = await new_world(team(quota=Quota(objects=2, image_bytes=100)))
    control = world.control
    await control.create_object(Secret(spec=SecretSpec("shop_key", data=b"1")), request_id())
    await control.add_secret_or_config_version(Secret, "shop_key", b"2", request_id())
    for name in ("shop/a", "shop/b"):  # they share their blob
        await control.add_image(ImageSpec(name, digest="sha256:1", blobs=(Blob("sha256:1", 60),)), "n")
    for call in (
        lambda: control.create_object(Config(spec=ConfigSpec("shop_conf", data=b"1")), request_id()),
        lambda: control.create_object(Network(spec=NetworkSpec("shop_2")), request_id()),
        lambda: control.create_service(web(), request_id()),
        lambda: control.add_image(ImageSpec("shop/a", digest="sha256:2", blobs=(Blob("sha256:2", 41),)), "n"),
    ):
        with pytest.raises(PermissionDenied, match="quota"):
            await call()


async def test_one_of_two_simultaneous_releases_that_fit_only_alone_succeeds() -> None:
    world = await new_world(team(stacks=("shop", "shop-2"), quota=Quota(tasks=5)))

    def release(stack: str):
        services = (WantedService(in_stack(web(f"{stack}_web", replicas=3), stack)),)
        return world.control.submit_release(
            ReleaseRequest(stack, ReleaseOptions(revert="never"), services), request_id()
        )

    results = await asyncio.gather(release("shop"), release("shop-2"), return_exceptions=True)
    assert sorted(isinstance(result, PermissionDenied) for result in results) == [False, True]
    assert len(list(world.store.services())) == 1


def shop_with(tasks: int) -> Shop:
    shop = Shop()
    set_team(shop, team(stacks=("shop", "shop-2"), quota=Quota(tasks=tasks), allow=("network:bridge",)))
    return shop


def test_release_reserves_what_its_later_steps_need() -> None:
    shop, first = shop_with(5), migration("m:5", "shop_migrate")
    shop.deploy(first, server("shop_web", "web:1", after="shop_migrate"))
    shop.send(migration("m:6", "shop_migrate"), server("shop_web", "web:2", 4, after="shop_migrate"))
    assert shop.named("shop_web").spec.replicas == 1, "it waits for the migration"
    with pytest.raises(PermissionDenied, match="quota"):
        submit(shop, replace(request_for(in_stack(web("shop-2_web", networks=()), "shop-2")), stack="shop-2"))
    assert shop.finish(2).state == State.SUCCEEDED
    assert len(shop.serving("shop_web")) == 4


def test_release_keeps_room_for_its_revert() -> None:
    shop = shop_with(4)
    shop.deploy(server("shop_new", "web:1", 4))
    with pytest.raises(PermissionDenied, match="would have 8"):
        shop.send(server("shop_renamed", "web:1", 4), prune=True)
    shop.send(server("shop_new", "fails:3", 1))
    with pytest.raises(PermissionDenied, match="quota"):
        shop.create(web("shop-2_web", networks=()))
    assert shop.finish(2).state == State.REVERTED


def shop_with_quota(tasks: int) -> Shop:
    shop = Shop()
    set_team(shop, team(stacks=("shop", "shop-2"), quota=Quota(tasks=tasks), allow=("network:bridge",)))
    shop.deploy(server("shop_a", "web:1", 4))
    return shop


def test_release_that_could_stop_above_the_quota_is_refused() -> None:
    shrinks_late = server("shop_a", "web:1", 0, after="shop_m")
    with pytest.raises(PermissionDenied, match="would have 9"):
        shop_with_quota(5).send(migration("fails:2", "shop_m"), shrinks_late, server("shop_b", "web:1", 4))


def test_release_without_a_revert_reserves_what_a_cancellation_needs() -> None:
    shop = shop_with_quota(4)
    shop.send(server("shop_a", "slow:500", 1), revert="never")
    shop.run(2)
    with pytest.raises(PermissionDenied, match="quota"):
        shop.create(web("shop-2_x", networks=(), replicas=3))


def test_sidecar_in_another_stack_counts_with_its_main_service() -> None:
    shop = shop_with_quota(8)
    shop.create(web("shop_web", networks=(), replicas=4))
    with pytest.raises(PermissionDenied, match="quota"):
        shop.create(web("shop-2_side", networks=(), replicas=0, labels={"pyswarm.sidecar-of": "shop_web"}))


def test_tasks_that_a_slow_update_has_not_replaced_still_count() -> None:
    shop = Shop()
    set_team(shop, team(quota=Quota(memory_bytes=500 * M), limits=LIMITS, allow=("network:bridge",)))
    service = shop.create(web(networks=(), replicas=4))
    shop.run(5)
    small = web(networks=(), replicas=4, resources=ResourceRequirements(Resources(memory_bytes=10 * M)))
    shop.update(service.id, replace(small, update=UpdateConfig(delay=10**15)))
    shop.run(30)
    assert usage_of(shop.store, shop.store.named(Team, "shop")).memory_bytes == 300 * M


def test_one_large_task_can_become_several_small_ones() -> None:
    shop = Shop()
    set_team(shop, team(quota=Quota(memory_bytes=500 * M), limits=LIMITS, allow=("network:bridge",)))
    service = shop.create(web(networks=(), replicas=1, resources=ResourceRequirements(Resources(memory_bytes=400 * M))))
    shop.run(5)
    shop.update(service.id, web(networks=(), replicas=4))
    assert usage_of(shop.store, shop.store.named(Team, "shop")).memory_bytes == 400 * M
