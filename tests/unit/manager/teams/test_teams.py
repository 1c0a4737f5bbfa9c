from dataclasses import replace

import pytest

from core.errors import FailedPrecondition, InvalidArgument
from core.model import (
    BackupTarget,
    BackupTargetSpec,
    Config,
    ConfigSpec,
    EndpointSpec,
    LocalVolume,
    Mount,
    Network,
    NetworkSpec,
    Node,
    NodeVolumes,
    PortConfig,
    Quota,
    ResourceRequirements,
    Resources,
    Role,
    Router,
    RouterSpec,
    RunOptions,
    Service,
    StatusCode,
    Subnet,
    Task,
    TaskLimits,
    TaskState,
    TaskStatus,
    Volume,
    VolumeSpec,
)
from core.settings.labels import STACK
from core.settings.teams import Access
from manager.diagnosis.remedies import remedy
from manager.teams.rights import Rights
from manager.teams.visible import Visible
from tests.support.memory.shop_team import new_world, put_team, request_id, team, web

BLOG = team("blog", stacks=("blog", "blog-pr-*"), domains=("*.blog.test",), ports=("9000-9099",))


@pytest.mark.parametrize(
    "fields",
    [
        *({"stacks": (name,)} for name in ("*", "Shop", "shop_eu", "cache", "pyswarm*", "a*b", "b*", "blog-pr-1")),
        *({"domains": (name,)} for name in ("Shop.test", "*.test", "a.b.blog.test", "*.blog.test", "http://a.test")),
        *({"ports": (text,)} for text in ("0", "9-8", "70000", "a", "29000-30000", "9099-9100", "1-10000")),
        *({"constraints": (text,)} for text in ("worker", "node.rol==worker")),
        *({"allow": (text,)} for text in ("privileged", "bind:srv", "bind:/srv/", "cap:net_admin", "backup:")),
        {"quota": Quota(tasks=-1)},
        {"quota": Quota(memory_bytes=1 << 30)},
        {"quota": Quota(nano_cpus=10**9), "limits": TaskLimits(nano_cpus=2 * 10**9)},
        {"limits": TaskLimits(memory_bytes=1)},
    ],
    ids=str,
)
async def test_invalid_or_overlapping_values_are_refused(fields: dict) -> None:
    world = await new_world(BLOG)
    with pytest.raises(InvalidArgument):
        await put_team(world, team(**fields))
    await put_team(world, team(stacks=("shop", "blog-p"), domains=("blog.test",), ports=("9100",)))
    with pytest.raises(InvalidArgument):
        await put_team(world, team(**fields))


ROUTE = {"pyswarm.route.1.host": "*.example.com", "pyswarm.route.1.port": "80"}


@pytest.mark.parametrize(
    ("item", "reason"),
    [
        (Service("a", spec=web(run_options=RunOptions(privileged=True))), "service shop_web: .*privileged"),
        (Service("a", spec=web("shop_eu_web", labels={STACK: "shop_eu"})), "stack 'shop_eu'"),
        (Service("a", spec=web("tool", mounts=(Mount(source="shop_data", target="/a"),))), "uses the volume shop_data"),
        (Service("a", spec=web("tool", labels=ROUTE)), "uses the host name"),
        (Service("a", spec=web("tool", endpoint=EndpointSpec(ports=(PortConfig(published_port=8000),)))), "port 8000"),
        (Network("a", spec=NetworkSpec("shop_2", subnets=(Subnet("10.9.0.0/24"),))), "subnets"),
        (Config("a", spec=ConfigSpec("other", {STACK: "shop"})), "other is in the stack"),
        (BackupTarget("a", spec=BackupTargetSpec("offsite", secret="shop_restic")), "secret shop_restic"),
        (Router("a", spec=RouterSpec(image="pyswarm.invalid/shop/proxy")), "image shop/proxy"),
        (Volume("a", spec=VolumeSpec("shop_data", {"pyswarm.volume.backup": "offsite"})), "--allow backup:offsite"),
        (Volume("a", spec=VolumeSpec("shop_data"), node_id="m"), "outside the constraints"),
        (Node("a", volumes=NodeVolumes((LocalVolume("shop_data", options="digest"),))), "driver options"),
    ],
)
async def test_team_does_not_take_over_what_breaks_its_policy(item, reason: str) -> None:
    world = await new_world()
    await world.add_node("m", Role.MANAGER)
    await world.change(lambda tx: tx.create(item))
    spec = team(domains=("shop.example.com",), ports=("8000",), constraints=("node.role==worker",))
    with pytest.raises(FailedPrecondition, match=reason):
        await put_team(world, spec)
    await put_team(world, team(stacks=("shop-2",)))
    with pytest.raises(FailedPrecondition, match=reason):
        await put_team(world, spec)


async def test_team_does_not_take_over_a_task_with_an_earlier_privileged_spec() -> None:
    world = await new_world()
    service = await world.control.create_service(web(run_options=RunOptions(privileged=True)), request_id())
    await world.add_task("task", service)
    await world.change_service(service, task=web().task)
    with pytest.raises(FailedPrecondition, match="privileged"):
        await put_team(world, team())


async def test_team_cannot_give_up_a_stack_that_uses_its_other_objects() -> None:
    both = team(stacks=("shop", "shop-2"))
    world = await new_world(both)
    await world.control.create_service(web("shop-2_web", mounts=(Mount(source="shop_data", target="/a"),)), b"1")
    with pytest.raises(FailedPrecondition, match="uses the volume shop_data"):
        await put_team(world, replace(both, stacks=("shop",)))


@pytest.mark.parametrize("constraint", ["node.role==wroker", "node.labels.zone==none"])
async def test_constraint_that_would_stop_all_services_is_refused(constraint: str) -> None:
    world = await new_world(team())
    await world.add_node("m", Role.MANAGER)
    await world.add_task("task", await world.control.create_service(web(), request_id()))
    with pytest.raises((InvalidArgument, FailedPrecondition), match=r"the roles are|services would stop"):
        await put_team(world, team(constraints=(constraint,)))
    await put_team(world, team(constraints=("node.role==manager",)))


async def test_new_team_learns_all_obstacles_with_the_flags_of_its_own_command() -> None:
    world = await new_world()
    await world.control.create_service(web(cap_add=("NET_ADMIN", "SYS_TIME")), request_id())
    with pytest.raises(FailedPrecondition, match=r"`--allow cap:NET_ADMIN`\n.*`--allow cap:SYS_TIME`"):
        await put_team(world, team())


async def test_team_sees_the_tasks_of_its_removed_service_until_they_have_stopped() -> None:
    world = await new_world(team())
    service = await world.control.create_service(web(), request_id())
    await world.add_task("task", service)
    await world.control.remove_service(service.id)
    for owner, ids in ((team(), ["task"]), (team(stacks=("blog",)), [])):
        view = Visible(world.store, Rights(teams=((owner, Access.DEPLOYER),))).view
        assert [task.id for task in view.tasks()] == ids


async def test_oom_kill_names_the_default_limit_of_the_team() -> None:
    world = await new_world(team(limits=TaskLimits(memory_bytes=64 << 20)))
    killed = TaskStatus(
        state=TaskState.FAILED, err="it used more memory than its limit (OOM)", code=StatusCode.OUT_OF_MEMORY
    )
    task = Task("task", spec=web().task, service_name="shop_web", status=killed)
    assert "its team's default, 64MiB" in remedy(world.store, task)[0]
    limited = replace(task.spec, resources=ResourceRequirements(Resources(memory_bytes=10 << 20)))
    assert remedy(world.store, replace(task, spec=limited))[0] == "raise the service's memory limit of 10MiB"
