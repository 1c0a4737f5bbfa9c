"""A node follows the leader's orders about volumes, on a real engine."""

import asyncio
import json
import os
import signal
import subprocess
from collections import Counter
from dataclasses import replace

import pytest

from core.ids import new_id
from core.model import (
    CopyKind,
    LocalState,
    TaskState,
    VolumeHome,
    VolumeImage,
    VolumeJob,
    VolumeJobKind,
    VolumeJobStatus,
)
from core.model.volumes import INCOMING, STANDBY
from tests.e2e.volumes.volume_node import task_on, volume_node_on
from tests.support.servers.engine import PrivateEngine, engine
from tests.support.waiting import eventually
from worker.volumes.interfaces import VolumeError
from worker.volumes.rules import KEEP_TIME

__all__ = ["engine"]
pytestmark = pytest.mark.lab


@pytest.fixture
async def node(engine):
    async with volume_node_on(engine) as running:
        yield running


@pytest.fixture
def home():
    return VolumeHome(new_id(), f"data-{new_id()}", generation=1, is_home=True)


def create_volume(engine, name, **fields):
    return engine.request("POST", "/volumes/create", json.dumps({"Name": name, **fields}).encode())["Name"]


def volume_names(engine):
    return {volume["Name"] for volume in engine.request("GET", "/volumes")["Volumes"]}


def users_container(engine, name):
    config = {"Image": "busybox", "Cmd": ["sleep", "1000"], "HostConfig": {"Binds": [f"{name}:/data"]}}
    return engine.request("POST", "/containers/create?name=mine", json.dumps(config).encode())["Id"]


def job_on(home, kind, **fields):
    return VolumeJob(new_id(), kind, home.volume_id, home.name, home.generation, **fields)


async def with_data(node, home, text="rows"):
    await node.order(home)
    (node.data(home.name) / "file").write_text(text)
    return replace(home, has_data=True, is_installed=True)


async def result_of(node, job, *homes):
    await node.order(job, *homes)
    return (await node.until(lambda report: report.job(job.id).is_done)).job(job.id)


def count_checks(node):
    """Return a counter of the requests for each volume's containers, which a waiting task repeats."""
    checks, containers = Counter(), node.storage.engine.containers

    async def counted(name):
        checks[name] += 1
        return await containers(name)

    node.storage.engine.containers = counted
    return checks


async def test_new_volume_is_created_with_its_labels_before_the_first_report(engine, node, home):
    volume = (await node.order(replace(home, labels={"team": "shop"}))).named(home.name)
    assert (volume.volume_id, volume.generation, volume.state) == (home.volume_id, 1, LocalState.PRESENT)
    assert engine.request("GET", f"/volumes/{home.name}")["Labels"] == {"team": "shop"}


async def test_named_volumes_are_reported_after_the_engines_events(engine, node, home):
    await node.order()
    anonymous = create_volume(engine, "")
    create_volume(engine, home.name, DriverOpts={"type": "tmpfs", "device": "tmpfs"})
    report = await node.until(lambda report: report.named(home.name))
    assert report.named(home.name).options
    assert report.named(anonymous) is None
    engine.request("DELETE", f"/volumes/{home.name}")
    await node.until(lambda report: not report.named(home.name))


async def test_existing_volume_is_adopted_and_measured(engine, node, home):
    create_volume(engine, home.name)
    (node.data(home.name) / "file").write_bytes(os.urandom(1 << 20))
    assert (await node.order(replace(home, has_data=True))).named(home.name).volume_id == home.volume_id
    await node.until_volume(home.name, lambda volume: 1 << 20 <= volume.size < 2 << 20)


async def test_task_is_rejected_and_no_volume_is_created_if_the_data_is_missing(engine, node, home):
    await node.order(await with_data(node, home))
    engine.request("DELETE", f"/volumes/{home.name}")
    status = await node.tasks.run(task_on(home))
    assert status.state is TaskState.REJECTED
    assert f"volume {home.name} is missing on this node" in status.err
    assert node.reports[-1].named(home.name).state is LocalState.MISSING
    assert home.name not in volume_names(engine)


async def test_prepared_task_does_not_start_after_its_data_has_vanished(node, home):
    await node.order(await with_data(node, home))
    task = task_on(home, desired_state=TaskState.READY)
    node.tasks.worker.update([task], [])
    await node.tasks.until(task, TaskState.READY)
    node.data(home.name).rename(node.data(home.name).with_name("elsewhere"))
    node.tasks.want(task, TaskState.RUNNING)
    assert "is missing" in (await node.tasks.until(task, TaskState.RUNNING)).err


async def test_task_with_an_outdated_claim_is_rejected(node, home):
    await node.order(replace(await with_data(node, home), generation=2, is_home=False))
    assert "was moved, replaced or removed" in (await node.tasks.run(task_on(home))).err


async def test_task_follows_claims_that_change_after_its_assignment(node, home):
    claimed = task_on(home)
    node.tasks.worker.update([replace(claimed, volumes=(), desired_state=TaskState.READY)], [])
    await node.tasks.until(claimed, TaskState.READY)
    await node.order()
    assert "was moved, replaced or removed" in (await node.tasks.run(claimed)).err


async def test_marker_suffices_after_a_restart_without_managers(engine, home):
    async with volume_node_on(engine) as node:
        await with_data(node, home)
    async with volume_node_on(engine) as node:
        task = task_on(home, "cat", "/data/file")
        await node.tasks.run(task)
        await node.tasks.until(task, TaskState.COMPLETE)
        assert await node.tasks.log(task) == [b"rows"]


async def test_removal_by_a_user_is_reported_across_restarts_until_the_leader_has_seen_it(engine, home):
    async with volume_node_on(engine) as node:
        await node.order(home)
        async with node.reconciler.user_removal(home.name):
            engine.request("DELETE", f"/volumes/{home.name}")
            await node.until(lambda report: not report.named(home.name))
    async with volume_node_on(engine) as node:
        volume = (await node.order(home)).named(home.name)
        assert (volume.state, volume.volume_id, volume.generation) == (LocalState.REMOVED, home.volume_id, 1)
        assert home.name not in volume_names(engine)
        assert (await node.order()).named(home.name) is None
        assert (await node.order(home)).named(home.name).state is LocalState.PRESENT


async def test_prune_reports_only_the_volumes_that_it_has_removed(engine, node, home):
    kept = replace(home, volume_id=new_id(), name=f"kept-{new_id()}")
    await node.order(replace(home, labels={"prune": ""}), kept)
    async with node.reconciler.user_removal(""):
        engine.request("POST", '/v1.41/volumes/prune?filters={"label":["prune"]}')
    await node.until_volume(home.name, lambda volume: volume.state is LocalState.REMOVED)
    assert node.reports[-1].named(kept.name).state is LocalState.PRESENT


async def test_orders_are_applied_when_the_engine_returns(engine, node, home):
    await node.order()
    engine.stop(signal.SIGTERM)
    ordering = asyncio.create_task(node.order(home))
    running = asyncio.create_task(node.tasks.run(task_on(home)))
    await asyncio.sleep(0.1)
    await asyncio.to_thread(engine.start)
    assert (await ordering).named(home.name).volume_id == home.volume_id
    assert (await running).state is TaskState.RUNNING


async def test_successor_waits_for_the_end_of_its_predecessor_but_others_share(node, home):
    await node.order(home)
    first, successor = task_on(home), task_on(home)
    await node.tasks.run(first)
    sharing = [task_on(home, slot=2), task_on(home, service_name="other"), task_on(home, slot=2, is_shared=True)]
    for task in sharing:
        assert (await node.tasks.run(task)).state is TaskState.RUNNING
    checks = count_checks(node)
    node.tasks.worker.update([successor], [])
    await eventually("the successor has checked three times", lambda: checks[home.name] >= 3)
    assert node.tasks.worker.tasks[successor.id].status.state is TaskState.STARTING
    node.tasks.want(first, TaskState.SHUTDOWN)
    assert (await node.tasks.until(successor, TaskState.RUNNING)).state is TaskState.RUNNING


async def test_only_one_of_two_simultaneous_tasks_of_a_slot_starts(node, home):
    await node.order(home)
    checks = count_checks(node)
    node.tasks.worker.update([task_on(home), task_on(home)], [])
    await eventually("a task has checked several times", lambda: checks[home.name] >= 5)
    assert len(await node.storage.containers(home.name)) == 1


async def test_task_waits_while_its_volume_is_held(node, home):
    await node.order(home)
    task = task_on(home)
    with node.storage.hold(home.name):
        node.tasks.worker.update([task], [])
        await node.tasks.until(task, TaskState.STARTING)
        await asyncio.sleep(0.3)
        assert await node.storage.containers(home.name) == []
    assert (await node.tasks.until(task, TaskState.RUNNING)).state is TaskState.RUNNING


async def test_old_generation_is_set_aside_after_its_container_has_ended(engine, node, home):
    await with_data(node, home)
    task = task_on(home)
    await node.tasks.run(task)
    report = await node.order(replace(home, generation=2, is_home=False))
    assert report.named(home.name).generation == 1
    node.tasks.want(task, TaskState.SHUTDOWN)
    report = await node.until(lambda report: report.copies_of(home.name))
    (copy,) = report.copies_of(home.name)
    assert (copy.kind, copy.expires_at) == (CopyKind.SET_ASIDE, 0)
    assert await node.text_of_copy(home.name, copy.id) == "rows"
    assert report.named(home.name) is None
    assert home.name in volume_names(engine)  # the stopped container refers to it
    assert os.listdir(node.data(home.name)) == []


async def test_source_of_a_move_expires_unless_it_is_adopted(engine, node, home):
    await with_data(node, home)
    moved = replace(home, generation=2, is_home=False, was_moved=True)
    (copy,) = (await node.order(moved)).copies_of(home.name)
    assert copy.expires_at == node.clock.now() + KEEP_TIME
    assert home.name not in volume_names(engine)
    node.clock.advance(KEEP_TIME)
    await node.order(replace(home, generation=3, has_data=True, origin=copy.id))
    assert (node.data(home.name) / "file").read_text() == "rows"
    (copy,) = (await node.order(replace(moved, generation=4))).copies_of(home.name)
    folder = await node.storage.complete_folder(home.name, copy.id)
    assert (await node.order()).copies_of(home.name)  # its time runs from the first check that finds it
    node.clock.advance(KEEP_TIME)
    assert (await node.order()).copies_of(home.name) == []
    await eventually("the data is deleted", lambda: not list(folder.parents[1].glob(".trash/*")))


async def test_copy_is_installed_only_after_its_cancelled_job_has_ended(node, home):
    may_end = asyncio.Event()

    async def receive(job, report):
        await node.add_copy(job.name, INCOMING, CopyKind.INCOMING, "new rows")
        report(VolumeJobStatus(is_ready=True))
        try:
            await asyncio.Event().wait()
        finally:
            await may_end.wait()

    node.table[VolumeJobKind.RECEIVE] = receive
    home = await with_data(node, home, "old rows")
    job = job_on(home, VolumeJobKind.RECEIVE, copy_id=INCOMING)
    await node.order(home, job)
    await node.until(lambda report: report.job(job.id).is_ready)
    restored = replace(home, generation=2, is_installed=False, origin=INCOMING)
    report = await node.order(restored)
    assert (report.named(home.name).generation, report.jobs) == (1, ())
    task = task_on(restored, "cat", "/data/file")
    node.tasks.worker.update([task], [])
    may_end.set()
    await node.tasks.until(task, TaskState.COMPLETE)
    assert await node.tasks.log(task) == [b"new rows"]
    (copy,) = (await node.until(lambda report: report.named(home.name).generation == 2)).copies_of(home.name)
    assert await node.text_of_copy(home.name, copy.id) == "old rows"


async def test_incomplete_copy_is_not_installed(engine, node, home):
    await node.storage.work_folder(home.name, INCOMING, CopyKind.INCOMING)
    report = await node.order(replace(home, has_data=True, origin=INCOMING))
    assert report.named(home.name).state is LocalState.MISSING
    assert home.name not in volume_names(engine)


async def test_users_container_keeps_the_data_from_being_replaced_or_removed(engine, node, home):
    await with_data(node, home)
    container = users_container(engine, home.name)
    engine.request("POST", f"/containers/{container}/start")
    forgotten = replace(home, generation=2)
    assert "stop the container" in (await node.order(forgotten)).named(home.name).error
    assert "the container mine" in (await node.tasks.run(task_on(forgotten))).err
    await node.order()
    engine.request("POST", f"/containers/{container}/stop?t=0")
    assert "the container mine uses" in (await result_of(node, job_on(home, VolumeJobKind.REMOVE))).error
    assert (node.data(home.name) / "file").read_text() == "rows"
    engine.request("DELETE", f"/containers/{container}")


async def test_remove_deletes_a_copy_or_the_volume_with_its_stopped_tasks_and_copies(engine, node, home):
    await node.order(home)
    task = task_on(home)
    await node.tasks.run(task)
    for copy_id in ("one", "two"):
        await node.add_copy(home.name, copy_id, CopyKind.SET_ASIDE, "rows")
    assert not (await result_of(node, job_on(home, VolumeJobKind.REMOVE, copy_id="one"), home)).error
    assert "remove its service first" in (await result_of(node, job_on(home, VolumeJobKind.REMOVE), home)).error
    assert [copy.id for copy in node.reports[-1].copies_of(home.name)] == ["two"]
    node.tasks.want(task, TaskState.SHUTDOWN)
    assert not (await result_of(node, job_on(home, VolumeJobKind.REMOVE), home)).error
    assert (node.reports[-1].named(home.name), node.reports[-1].copies_of(home.name)) == (None, [])
    assert home.name not in volume_names(engine)


async def test_unneeded_mirror_and_abandoned_copy_are_deleted_but_a_standby_copy_stays(node, home):
    mirrored = replace(home, keeps_mirror=True)
    await node.order(mirrored)
    await node.add_copy(home.name, "mirror", CopyKind.MIRROR, "rows")
    await node.add_copy(home.name, STANDBY, CopyKind.STANDBY, "old rows")
    await node.add_copy(home.name, "next", CopyKind.STANDBY, "new rows")
    await node.storage.replace_copies([home.name], STANDBY, by="next")
    await node.storage.work_folder(home.name, INCOMING, CopyKind.INCOMING)
    assert [copy.id for copy in (await node.order(mirrored)).copies_of(home.name)] == [INCOMING, "mirror", STANDBY]
    completed_at = node.clock.now()
    node.clock.advance(KEEP_TIME)
    assert [copy.id for copy in (await node.order(home)).copies_of(home.name)] == [STANDBY]
    assert await node.text_of_copy(home.name, STANDBY) == "new rows"
    assert await node.storage.copy_time(home.name, STANDBY) == completed_at


async def test_job_gets_only_the_folder_of_its_generation(node, home):
    await node.order(home)
    job = job_on(home, VolumeJobKind.BACKUP)
    assert await node.storage.folder(job) == node.data(home.name)
    with pytest.raises(VolumeError, match="lacks the current data"):
        await node.storage.folder(replace(job, generation=2))


async def test_volume_with_driver_options_is_not_replaced(engine, node, home):
    create_volume(engine, home.name, DriverOpts={"type": "tmpfs", "device": "tmpfs"})
    await node.add_copy(home.name, INCOMING, CopyKind.INCOMING, "rows")
    report = await node.order(replace(home, has_data=True, origin=INCOMING))
    assert "driver options" in report.named(home.name).error
    assert await node.text_of_copy(home.name, INCOMING) == "rows"


async def test_invalid_name_gets_an_error_and_other_volumes_work(node, home):
    invalid = replace(home, name="../outside")
    job = job_on(invalid, VolumeJobKind.REMOVE)
    assert "invalid name" in (await result_of(node, job, home)).error
    report = await node.order(invalid, home)
    assert "invalid name" in report.named(invalid.name).error
    assert report.named(home.name).volume_id == home.volume_id
    assert not node.data(invalid.name).parent.exists()


@pytest.fixture
def engine_with_mount():
    """Return an engine whose folder of volumes is a mount point for this process."""
    private = PrivateEngine()
    volumes = private.directory / "data" / "volumes"
    subprocess.run(["mount", "--bind", volumes, volumes], check=True)
    yield private
    subprocess.run(["umount", "--lazy", volumes], check=True)
    private.close()


async def test_copies_on_a_separate_mount_survive_the_engines_restart_and_prune(engine_with_mount, home):
    engine = engine_with_mount
    async with volume_node_on(engine) as node:
        await with_data(node, home)
        (copy,) = (await node.order(replace(home, generation=2, is_home=False))).copies_of(home.name)
        engine.stop(signal.SIGTERM)
        engine.start()
        engine.request("POST", "/volumes/prune")
        assert (await node.order()).volumes == ()
        await node.order(replace(home, generation=3, has_data=True, origin=copy.id))
        assert (node.data(home.name) / "file").read_text() == "rows"


async def test_only_missing_images_are_pulled(node):
    await node.storage.pull([VolumeImage("busybox")])
    with pytest.raises(VolumeError, match="is not on this node and cannot be pulled"):
        await node.storage.pull([VolumeImage("127.0.0.1:1/nothing:1")])
