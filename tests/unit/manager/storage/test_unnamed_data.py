"""Data in unnamed volumes, host names, and interrupted servers, with all controllers."""

from dataclasses import replace

import pytest

from core.errors import FailedPrecondition, InvalidArgument, NotFound
from core.model import (
    Availability,
    ContainerStatus,
    LocalVolume,
    Mount,
    MountType,
    NodeSpec,
    NodeVolumes,
    RestartCondition,
    RestartPolicy,
    TaskState,
    UnnamedVolume,
    UpdateConfig,
    UpdateOrder,
    Volume,
    VolumeAction,
    VolumeCommand,
    VolumeCopy,
    VolumeJobKind,
)
from core.settings import ready
from core.settings.releases import Method, State
from core.settings.volumes import BACKUP
from manager.diagnosis import Severity, of_service
from manager.hazards.judge import hazards_of
from manager.hazards.proposal import Proposal
from manager.storage.volumes import commands
from manager.storage.volumes.orders import orders_for
from manager.storage.volumes.unnamed import of_left_data
from manager.validation import validate_service_spec
from tests.support.memory.explaining import risks
from tests.support.memory.site import app
from tests.support.memory.site_specs import ONE_AT_A_TIME, with_task
from tests.support.memory.stalling import three_nodes
from tests.support.memory.volume_cluster import VolumeCluster, mount, using

NO_ORDER = {"may_stop_first": ("web",)}
NAME = "web.1.www.unnamed"
SNAPSHOT, WRITTEN = {"is_written": True, "is_snapshot": True}, {"is_written": True}
CONTAINER_ID = "c" * 12


def blog(image="blog:1", *mounts, labels=(), **fields):
    spec = app("web", image, labels={ready.START_PERIOD: "5m", **dict(labels)}, **fields)
    return with_task(spec, container=replace(spec.task.container, mounts=mounts))


def deployed(spec):
    site = three_nodes()
    site.deploy(spec, **NO_ORDER)
    return site, site.only("web")


def report(site, task, target="/www", content=WRITTEN):
    volume = UnnamedVolume(task.service_id, task.service_name, task.slot, target, **content)
    others = site.node(task.node_id).volumes or NodeVolumes()
    site.change_node(task.node_id, volumes=replace(others, unnamed=(*others.unnamed, volume)))


def with_upload(spec=None):
    site, task = deployed(spec or blog())
    report(site, task)
    return site, task


def homes(site):
    return {volume.spec.name: volume.node_id for volume in site.store.all(Volume)}


def running_nodes(site):
    return [task.node_id for task in map(site.task, site.wanted("web")) if task.status.state is TaskState.RUNNING]


def method_of(site, spec, **options):
    return site.send(spec, **options).release.services[0].plan.method


def refusals(site, **fields):
    return " ".join(hazard.message for hazard in hazards_of(site.store, Proposal(**fields)) if hazard.refusal)


def command(site, action, name, **fields):
    site.write(lambda tx: commands.apply(tx, VolumeCommand(action, name, **fields), site.new_id(), site.now))
    site.run(10)


def test_running_task_gets_a_home_without_a_restart():
    site, first = with_upload()
    assert homes(site) == {NAME: first.node_id}
    assert (site.only("web").id, [claim.name for claim in site.only("web").volumes]) == (first.id, [NAME])
    assert f"volume {NAME} has no copy" in [item.message for item in risks(site, [first.node_id])]


def test_crashed_task_keeps_its_node_and_its_host_name():
    site, first = with_upload()
    for _ in range(7):  # the scheduler avoids a node after five failures, and the history ends there too
        site.report(site.only("web").id, TaskState.FAILED, 1)
        site.run(10)
        assert (site.only("web").node_id, site.only("web").hostname) == (first.node_id, CONTAINER_ID)


@pytest.mark.parametrize("has_ended", [False, True])
def test_task_waits_for_the_node_with_its_data_until_the_volume_is_forgotten(has_ended):
    site, first = with_upload()
    site.stall(first.node_id)
    if has_ended:  # as when only the engine is down
        site.report(first.id, TaskState.FAILED, 1)
    site.run(400)
    assert {task.node_id for task in site.tasks(first.service_id)} <= {first.node_id, ""}
    assert f"pyswarm volume forget {NAME} --node-is-off" in site.findings("web")
    command(site, VolumeAction.FORGET, NAME, node_is_off=True)
    assert running_nodes(site) == [homes(site)[NAME]] != [first.node_id]


def test_drain_stops_the_task_until_its_node_is_active():
    site, first = with_upload()
    drained = replace(site.node(first.node_id), spec=NodeSpec(availability=Availability.DRAIN))
    (warning,) = hazards_of(site.store, Proposal(updated_node=drained))
    assert f"stays on host-{first.node_id}, so the tasks of" in warning.message
    site.change_node(first.node_id, spec=drained.spec)
    site.run(60)
    assert running_nodes(site) == []
    site.change_node(first.node_id, spec=NodeSpec())
    site.run(10)
    assert running_nodes(site) == [first.node_id]


def test_volume_moves_is_backed_up_and_outlasts_its_service():
    cluster = VolumeCluster()
    cluster.add_target()
    spec = using(Mount(MountType.VOLUME, target="/www"), name="web")
    web = cluster.deploy(spec)
    report(cluster, cluster.only_task(web))
    cluster.follow()
    target = cluster.other_node(NAME)
    cluster.command(VolumeAction.MOVE, NAME, node=target)
    cluster.finish_move()
    assert cluster.only_task(web).node_id == target
    cluster.command(VolumeAction.UPDATE, NAME, labels={BACKUP: "offsite"})
    assert [(node_id, job.name) for node_id, job in cluster.jobs(VolumeJobKind.BACKUP)] == [(target, NAME)]
    with pytest.raises(FailedPrecondition, match="in use by web"):
        cluster.command(VolumeAction.REMOVE, NAME)
    cluster.remove_service(web.id)
    cluster.follow()
    assert cluster.only_task(cluster.deploy(spec)).node_id == target


@pytest.mark.parametrize("has_ended", [False, True])
@pytest.mark.parametrize(("target", "content"), [("/data", {}), ("/data", SNAPSHOT), ("/app/node_modules", WRITTEN)])
def test_cache_stays_on_its_node_while_it_can_but_binds_nothing(target, content, has_ended):
    site, first = deployed(blog("redis:8"))
    report(site, first, target, content)
    for _ in range(7):
        site.report(site.only("web").id, TaskState.FAILED, 1)
        site.run(10)
        assert running_nodes(site) == [first.node_id]
    site.stall(first.node_id)
    if has_ended:
        site.report(site.only("web").id, TaskState.FAILED, 1)
    site.run(35)
    assert homes(site) == {}
    assert running_nodes(site) not in ([], [first.node_id])


@pytest.mark.parametrize(("image", "count"), [("blog:1", 0), ("postgres", 3)])
def test_only_databases_get_homes_for_several_replicas(image, count):
    site = three_nodes()
    site.deploy(blog(image, replicas=3), **NO_ORDER)
    for task in map(site.task, site.wanted("web")):
        report(site, task)
    assert len(homes(site)) == count


def test_last_replica_gets_a_home_and_returns_to_it_from_zero():
    site = three_nodes()
    site.deploy(blog(replicas=3), **NO_ORDER)
    tasks = sorted(map(site.task, site.wanted("web")), key=lambda task: task.slot)
    for task in tasks:
        report(site, task)
    site.stall(tasks[0].node_id)  # scaling down removes its slot first
    site.update(tasks[0].service_id, replace(site.named("web").spec, replicas=1))
    site.resume(tasks[0].node_id)
    site.run(30)
    last = site.only("web")
    assert last.slot > 1
    assert homes(site) == {f"web.{last.slot}.www.unnamed": last.node_id}
    for replicas in (3, 1, 0, 1):
        site.update(last.service_id, replace(site.named("web").spec, replicas=replicas))
        site.run(30)
    assert (site.only("web").slot, site.only("web").node_id) == (last.slot, last.node_id)


@pytest.mark.parametrize("fields", [{}, {"update": UpdateConfig(order=UpdateOrder.START_FIRST)}])
def test_update_stops_first_whatever_the_order(fields):
    site, first = with_upload(blog(**fields))
    assert method_of(site, blog("blog:2", **fields)) == Method.STOP_FIRST
    site.run(60)
    assert (site.running_images("web"), running_nodes(site)) == (["blog:2"], [first.node_id])


@pytest.mark.parametrize(
    ("image", "port", "method"),
    [("redis", "8000", Method.STOP_FIRST), ("own", "6379", Method.STOP_FIRST), ("pgbouncer", "5432", Method.SWITCH)],
)
def test_database_without_a_volume_stops_first(image, port, method):
    site, _ = deployed(blog(f"{image}:1", labels={ready.LABEL: port}))
    assert method_of(site, blog(f"{image}:2", replicas=2, labels={ready.LABEL: port}), **NO_ORDER) == method


def test_changes_that_would_hide_the_data_are_refused():
    site, _ = with_upload()
    home = site.store.named(Volume, NAME).hostname
    named = {"web": blog("blog:1", Mount(MountType.VOLUME, "www", "/www/"))}
    assert f"volume adopt www --node {home} --copy {NAME}" in refusals(site, specs=named)
    assert "pyswarm cp" in refusals(site, specs={"web": blog("blog:1", Mount(MountType.BIND, "/srv/www", "/www"))})
    renamed = {"site": replace(blog(), name="site")}
    assert "volume adopt site.1.www.unnamed" in refusals(site, specs=renamed, removed=["web"])
    assert refusals(site, specs=named, left_data=[NAME]) == ""
    assert refusals(site, specs={"web": blog("blog:2", Mount(MountType.TMPFS, "", "/www"), mount())}) == ""
    assert refusals(site, removed=["web"]) == ""
    with pytest.raises(InvalidArgument, match="volume adopt"):
        validate_service_spec(using(mount(NAME)))


@pytest.mark.parametrize(("image", "is_refused"), [("postgres:17", True), ("blog:1", False)])
@pytest.mark.parametrize("before", [0, 1])
def test_second_replica_beside_the_data_is_announced_and_refused_for_a_database(image, is_refused, before):
    site, _ = with_upload(blog(image))
    if before == 0:
        site.deploy(blog(image, replicas=0), **NO_ORDER)
    scaled = {"web": blog(image, replicas=2)}
    (hazard,) = (item for item in hazards_of(site.store, Proposal(scaled)) if item.code == "split")
    assert (NAME in hazard.message, bool(hazard.refusal)) == (True, is_refused)
    assert not refusals(site, specs=scaled, shares_data=True)


def test_canary_is_refused_beside_the_only_task_that_can_have_the_data():
    def with_canary(image, *mounts):
        return blog(image, *mounts, host="shop.test", labels={"pyswarm.canary.steps": "20"})

    site, _ = with_upload(with_canary("blog:1"))
    with pytest.raises(InvalidArgument, match=f"only one task can have the data in volume {NAME}"):
        site.send(with_canary("blog:2"))
    assert method_of(site, with_canary("blog:2", Mount(MountType.TMPFS, "", "/www"))) == Method.CANARY


def test_volume_gets_a_name_once_its_task_has_ended():
    site, task = with_upload()
    with pytest.raises(FailedPrecondition, match="service scale web=0"):
        command(site, VolumeAction.ADOPT, "www", node=task.node_id, copy_id=NAME)
    site.deploy(blog(replicas=0))
    site.change_node(task.node_id, volumes=NodeVolumes((LocalVolume(NAME, site.store.named(Volume, NAME).id, 1),)))
    command(site, VolumeAction.ADOPT, "www", node=task.node_id, copy_id=NAME)
    assert [(home.name, home.origin) for home in orders_for(site.store, task.node_id).homes] == [("www", NAME)]
    site.deploy(blog("blog:1", Mount(MountType.VOLUME, "www", "/www")))
    assert running_nodes(site) == [task.node_id]


def test_data_that_an_earlier_version_has_left_has_a_finding_and_can_return():
    site, task = deployed(blog())
    other = next(node.id for node in site.store.nodes() if node.id != task.node_id)
    left = UnnamedVolume(task.service_id, "web", 1, "/www", is_written=True)
    site.change_node(other, volumes=NodeVolumes(copies=(VolumeCopy("web.1.www", "abc", unnamed=left),)))
    site.run(10)
    assert (site.only("web").id, homes(site)) == (task.id, {})
    report(site, task)
    assert homes(site) == {NAME: task.node_id}
    (finding,) = of_left_data(site.store, site.now)
    assert finding.command.startswith(f"pyswarm volume adopt {NAME} --node")
    with pytest.raises(NotFound):
        command(site, VolumeAction.ADOPT, NAME, node=other, copy_id="abd")
    command(site, VolumeAction.ADOPT, NAME, node=other, copy_id="abc")
    assert running_nodes(site) == [other]


def test_new_service_with_a_volume_has_a_lasting_host_name():
    site, first = deployed(blog("queue:1", mount(), update=ONE_AT_A_TIME))
    site.deploy(blog("queue:2", mount(), update=ONE_AT_A_TIME))
    assert site.only("web").id != first.id
    assert first.hostname == site.only("web").hostname == "web-1"


def test_host_name_of_an_earlier_version_outlives_the_tasks():
    site, first = deployed(blog("queue:1", mount(), update=ONE_AT_A_TIME))
    site.write(lambda tx: tx.change(first, hostname=""))
    site.write(lambda tx: tx.change(tx.named(Volume, "data"), task_hostname=""))
    site.change_leader()
    site.settle()
    for replicas in (0, 1):
        site.deploy(blog("queue:1", mount(), update=ONE_AT_A_TIME, replicas=replicas))
    assert site.only("web").hostname == CONTAINER_ID


@pytest.mark.parametrize("mounts", [(), (mount(), Mount(MountType.BIND, "/var/run/docker.sock", "/socket"))])
def test_task_without_data_or_with_the_socket_is_named_by_its_container(mounts):
    site, first = deployed(blog("tool:1", *mounts, update=ONE_AT_A_TIME))
    site.report(first.id, TaskState.FAILED, 1)
    assert first.hostname == site.only("web").hostname == ""


def end_with_0(site, was_interrupted):
    task = site.only("web")
    status = replace(task.status, state=TaskState.COMPLETE, container=ContainerStatus(was_interrupted=was_interrupted))
    site.report_status(task.node_id, task.id, status)
    site.run(10)


def test_on_failure_restarts_an_interrupted_server_without_using_attempts():
    site, _ = deployed(with_task(blog(), restart=RestartPolicy(RestartCondition.ON_FAILURE, max_attempts=1)))
    for _ in range(3):
        end_with_0(site, was_interrupted=True)
    site.report(site.only("web").id, TaskState.FAILED, 1)
    site.run(10)
    assert site.serving("web")
    end_with_0(site, was_interrupted=False)
    assert site.wanted("web") == []


def test_interrupted_server_without_restarts_is_an_error_until_the_next_deployment_starts_it():
    spec = with_task(blog(), restart=RestartPolicy(RestartCondition.NONE))
    site, _ = deployed(spec)
    end_with_0(site, was_interrupted=True)
    assert Severity.ERROR in [item.severity for item in of_service(site.store, site.named("web"), site.now)]
    assert site.deploy(spec).state == State.SUCCEEDED
    assert site.serving("web")
