"""Data in unnamed volumes, host names, and interrupted servers, with all controllers."""

from dataclasses import replace

import pytest

from core.errors import NotFound
from core.model import (
    Availability,
    ContainerStatus,
    Mount,
    MountType,
    NodeSpec,
    NodeVolumes,
    RestartCondition,
    RestartPolicy,
    TaskState,
    UnnamedVolume,
    Volume,
    VolumeAction,
    VolumeCommand,
    VolumeCopy,
)
from core.settings import ready
from core.settings.hazards import HazardCode
from core.settings.releases import Method, State
from manager.diagnosis import Severity, of_service
from manager.hazards.judge import hazards_of
from manager.hazards.proposal import Proposal
from manager.storage.volumes import commands
from manager.storage.volumes.unnamed_findings import of_left_data
from tests.support.memory.explaining import risks
from tests.support.memory.site import app
from tests.support.memory.site_specs import ONE_AT_A_TIME, with_task
from tests.support.memory.stalling import three_nodes
from tests.support.memory.volume_cluster import mount

NO_ORDER = {"may_stop_first": ("web",)}
CONTAINER_ID = "c" * 12


def blog(image="blog:1", *mounts, labels=(), **fields):
    spec = app("web", image, labels={ready.START_PERIOD: "5m", **dict(labels)}, **fields)
    return with_task(spec, container=replace(spec.task.container, mounts=mounts))


def deployed(spec):
    site = three_nodes()
    site.deploy(spec, **NO_ORDER)
    return site, site.only("web")


def with_upload(has_image_files=False):
    site, task = deployed(blog())
    volume = UnnamedVolume(task.service_id, "web", 1, "/www", "blog:1", "id", has_image_files, is_written=True)
    site.change_node(task.node_id, volumes=NodeVolumes(unnamed=(volume,)))
    return site, task


def set_aside(site, task):
    (volume,) = site.node(task.node_id).volumes.unnamed
    site.change_node(task.node_id, volumes=NodeVolumes(copies=(VolumeCopy("web.1.www", "abc", unnamed=volume),)))


def method_of(site, spec, **options):
    return site.send(spec, **options).release.services[0].plan.method


def warnings(site, **fields):
    hazards = hazards_of(site.store, Proposal(**fields))
    return " ".join(hazard.message for hazard in hazards if hazard.code is HazardCode.UNNAMED_VOLUME)


def test_crashed_task_keeps_its_node_and_its_host_name():
    site, first = with_upload()
    for _ in range(7):  # the scheduler avoids a node after five failures, and the history ends there too
        site.report(site.only("web").id, TaskState.FAILED, 1)
        site.run(10)
        assert (site.only("web").node_id, site.only("web").hostname) == (first.node_id, CONTAINER_ID)


@pytest.mark.parametrize("has_ended", [False, True])
def test_slot_waits_five_minutes_for_the_node_with_its_data(has_ended):
    site, first = with_upload()
    site.stall(first.node_id)
    if has_ended:  # as when only the engine is down
        site.report(first.id, TaskState.FAILED, 1)
    site.run(280)
    assert {task.node_id for task in site.tasks(first.service_id)} <= {first.node_id, ""}
    site.run(40)
    (task,) = map(site.task, site.wanted("web"))
    assert (task.status.state, task.node_id == first.node_id) == (TaskState.RUNNING, False)


def test_advice_ends_the_wait_for_the_node_with_the_data():
    site, first = with_upload()
    site.stall(first.node_id)
    site.run(30)
    site.follow_advice("web")
    (task,) = map(site.task, site.wanted("web"))
    assert (task.status.state, task.node_id == first.node_id) == (TaskState.RUNNING, False)


EMPTY, SNAPSHOT, WRITTEN = {}, {"is_written": True, "is_snapshot": True}, {"is_written": True}


def report_volumes(site, task, *contents):
    volumes = (UnnamedVolume(task.service_id, "web", 1, f"/data{n}", **fields) for n, fields in enumerate(contents))
    site.change_node(task.node_id, volumes=NodeVolumes(unnamed=tuple(volumes)))


def running_nodes(site):
    return [task.node_id for task in map(site.task, site.wanted("web")) if task.status.state is TaskState.RUNNING]


@pytest.mark.parametrize("has_ended", [False, True])
@pytest.mark.parametrize(
    ("contents", "waits"),
    [([EMPTY], False), ([SNAPSHOT], False), ([WRITTEN], True), ([EMPTY, WRITTEN], True), ([WRITTEN, EMPTY], True)],
)
def test_store_waits_beyond_the_grace_period_only_for_more_than_snapshots(contents, waits, has_ended):
    site, first = deployed(blog("redis:8"))
    report_volumes(site, first, *contents)
    (announced,) = (item.message for item in risks(site, [first.node_id]) if "unnamed volumes" in item.message)
    assert announced.startswith("after five minutes" if waits else "after the grace period")
    site.stall(first.node_id)
    if has_ended:
        site.report(first.id, TaskState.FAILED, 1)
    site.run(15)
    assert set(running_nodes(site)) <= {first.node_id}
    site.run(20)
    assert (set(running_nodes(site)) <= {first.node_id}) == waits


@pytest.mark.parametrize("content", [SNAPSHOT, WRITTEN])
def test_replacement_stays_with_its_own_data_while_the_first_node_is_lost(content):
    site, first = deployed(blog("redis:8"))
    report_volumes(site, first, content)
    site.stall(first.node_id)
    site.run(320)
    (second,) = map(site.task, site.wanted("web"))
    report_volumes(site, second, content)
    set_aside(site, second)
    for _ in range(7):  # the scheduler avoids a node after five failures
        site.report(site.wanted("web")[0], TaskState.FAILED, 1)
        site.run(10)
        assert running_nodes(site) == [second.node_id]


@pytest.mark.parametrize(
    ("has_image_files", "options", "method"),
    [(False, NO_ORDER, Method.STOP_FIRST), (False, {}, Method.SWITCH), (True, NO_ORDER, Method.SWITCH)],
    ids=["upload", "stated order", "node_modules"],
)
def test_update_stops_first_only_if_the_next_task_gets_the_data(has_image_files, options, method):
    site, _ = with_upload(has_image_files)
    assert method_of(site, blog("blog:2", replicas=2), **options) == method


@pytest.mark.parametrize(
    ("image", "port", "method"),
    [("redis", "8000", Method.STOP_FIRST), ("own", "6379", Method.STOP_FIRST), ("pgbouncer", "5432", Method.SWITCH)],
)
def test_database_without_a_volume_stops_first(image, port, method):
    site, _ = deployed(blog(f"{image}:1", labels={ready.LABEL: port}))
    assert method_of(site, blog(f"{image}:2", replicas=2, labels={ready.LABEL: port}), **NO_ORDER) == method


def test_only_changes_that_leave_written_data_have_a_warning():
    site, task = with_upload()
    drained = replace(site.node(task.node_id), spec=NodeSpec(availability=Availability.DRAIN))
    assert warnings(site, specs={"web": blog("blog:2")}) == ""
    assert "starts first" in warnings(site, restarted=["web"], overlapping=["web"])
    assert "another mount" in warnings(site, specs={"web": blog("blog:1", Mount(MountType.VOLUME, "www", "/www/"))})
    assert "scaled down" in warnings(site, specs={"web": blog(replicas=0)})
    assert "is removed" in warnings(site, removed=["web"])
    assert "leave the node" in warnings(site, updated_node=drained)
    assert "volume without a name" in site.findings("web")
    site.change_node(task.node_id, volumes=NodeVolumes())
    assert warnings(site, removed=["web"]) == ""
    assert "volume without a name" not in site.findings("web")


def test_left_data_has_a_finding_and_can_get_a_name():
    def adopt(copy_id):
        command = VolumeCommand(VolumeAction.ADOPT, "uploads", task.node_id, copy_id)
        site.write(lambda tx: commands.apply(tx, command, site.new_id(), site.now))

    site, task = with_upload()
    site.report(task.id, TaskState.FAILED, 1)
    set_aside(site, task)
    assert list(of_left_data(site.store, site.now)) == [], "the next task is about to get it"
    site.deploy(blog(replicas=0))
    (finding,) = of_left_data(site.store, site.now)
    assert finding.command.endswith("--copy abc")
    with pytest.raises(NotFound):
        adopt("abd")
    adopt("abc")
    assert site.store.named(Volume, "uploads").origin == "abc"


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


def test_drain_warns_of_a_queue_that_has_not_saved_yet():
    site, task = deployed(blog("redis:1"))
    site.change_node(task.node_id, volumes=NodeVolumes(unnamed=(UnnamedVolume(task.service_id, "web", 1, "/data"),)))
    drained = replace(site.node(task.node_id), spec=NodeSpec(availability=Availability.DRAIN))
    assert "what it saves at its stop" in warnings(site, updated_node=drained)
    assert "volume without a name" not in site.findings("web")
