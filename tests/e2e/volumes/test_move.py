"""Moves and standby copies of a database that is in use, also with power cuts, a cut link and a full disk."""

import json
import os
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import datetime
from pathlib import Path

import pytest

from pyswarm.tools.dev import Host, LabError
from tests.support.data.file_trees import MEGABYTE, describe, fill, mapped, overwrite_secretly
from tests.support.lab.cluster import HOST_NETWORK, Cluster, ignoring_errors, new_hosts
from tests.support.lab.databases import Database, create_postgres, postgres_cluster
from tests.support.lab.moves import catch, copy_folder, data_folder, inspect, limited, receives, wait_for_end
from tests.support.lab.volumes import wait_for_explanation
from tests.support.waiting import wait_for
from worker.volumes.disk import COPIES

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

NAME = "data"


def home_and_others(cluster: Cluster, name: str = NAME) -> list[Host]:
    home = inspect(cluster, name)["Hostname"]
    return sorted(cluster.hosts, key=lambda host: host.name != home)


def start_move(cluster: Cluster, target: Host) -> None:
    def is_accepted() -> bool:  # a node that has just started must report first
        with suppress(LabError):
            cluster.pyswarm("m1", "volume", "move", "--detach", NAME, "--to", target.name)
            return True
        return False

    wait_for("the move starts", is_accepted)


def check_one_writer(cluster: Cluster) -> None:
    home = inspect(cluster, NAME)["Hostname"]
    assert {host.name: len(found) for host in cluster.hosts if (found := cluster.containers(host.name))} == {home: 1}


@contextmanager
def database_on_worker(workers: int, megabytes: int, **labels: str) -> Iterator[tuple[Cluster, Database]]:
    with postgres_cluster(1, workers, on_disk=True) as cluster:
        settings = {f"pyswarm.volume.{key}": value for key, value in labels.items()}
        database = create_postgres(cluster, "db", 5432, NAME, "--constraint", "node.role==worker", labels=settings)
        database.fill(megabytes)
        yield cluster, database


def test_drain_stops_a_pinned_task_and_moves_a_gigabyte_under_load() -> None:
    with database_on_worker(workers=2, megabytes=1000, placement="pin") as (cluster, database):
        source = home_and_others(cluster)[0]
        cluster.pyswarm("m1", "node", "update", "--availability", "drain", source.name)
        wait_for("the task stops", lambda: not cluster.containers(source.name))
        wait_for_explanation(cluster, "db", source.name, "is drained", NAME, "volume move")
        assert not any(cluster.containers(host.name) for host in cluster.hosts)

        cluster.pyswarm("m1", "node", "update", "--availability", "active", source.name)
        cluster.pyswarm("m1", "volume", "update", "--placement", "move", NAME)
        with database.writing(pause=0.002) as writer:
            cluster.pyswarm("m1", "node", "update", "--availability", "drain", source.name)
            volume = wait_for_end(cluster, NAME, timeout=600)
            writer.check()
        assert volume["Transfer"]["Step"] == "done"
        assert volume["Hostname"] != source.name
        check_one_writer(cluster)
        database.check_integrity()
        print(f"outage: {writer.longest_outage():.1f} s")


@pytest.mark.parametrize("on_disk", [True, False], ids=["disk", "tmpfs"])
def test_move_keeps_attributes_and_writes_between_the_rounds(on_disk: bool) -> None:
    wait_at_stop = "trap 'touch /data/stopping' TERM; while :; do sleep 9999 & wait; done"
    with new_hosts(1, 1, on_disk) as cluster:
        cluster.form()
        flags = ("--name", "app", "--mount", f"source={NAME},target=/data", "--stop-grace-period", "5m", *HOST_NETWORK)
        cluster.pyswarm("m1", "service", "create", *flags, "busybox", "sh", "-c", wait_at_stop)
        source, target = home_and_others(cluster)
        data = data_folder(source, NAME)
        fill(data)
        with mapped(data / "plain") as memory:
            time.sleep(2)  # the final copy sends recently changed files in any case
            start_move(cluster, target)
            wait_for("the task stops", (data / "stopping").exists)
            memory[:5] = b"later"
        overwrite_secretly(data / "link")
        files = describe(data)
        source.run("docker", "kill", *cluster.containers(source.name))
        assert wait_for_end(cluster, NAME)["Hostname"] == target.name
        wait_for("the task runs on the target", lambda: cluster.containers(target.name))
        assert describe(data_folder(target, NAME)) == files


def test_source_names_the_stopped_task_without_a_leader_and_the_move_then_continues() -> None:
    wait_at_stop = "trap 'touch /data/stopping' TERM; while :; do sleep 9999 & wait; done"
    with new_hosts(1, 1) as cluster:
        cluster.form()
        manager, source = cluster.host("m1"), cluster.host("w1")
        flags = ("--name", "app", "--mount", f"source={NAME},target=/data", "--stop-grace-period", "5m", *HOST_NETWORK)
        cluster.pyswarm("m1", "node", "update", "--availability", "pause", "m1")
        cluster.pyswarm("m1", "service", "create", *flags, "busybox", "sh", "-c", wait_at_stop)
        cluster.pyswarm("m1", "node", "update", "--availability", "active", "m1")
        start_move(cluster, manager)
        wait_for("the task stops", (data_folder(source, NAME) / "stopping").exists)
        cluster.stop_daemon("m1")
        source.run("docker", "kill", *cluster.containers("w1"))
        warning = f"the task of volume {NAME} was stopped for a move"
        wait_for("the source says so", lambda: warning in cluster.pyswarm("w1", "info", check=False), timeout=120)
        cluster.start_daemons("m1")
        assert wait_for_end(cluster, NAME)["Hostname"] == "m1"
        wait_for("the task runs on the target", lambda: cluster.containers("m1"))
        assert warning not in cluster.pyswarm("w1", "info", check=False)


@contextmanager
def small_disk(host: Host, megabytes: int) -> Iterator[Path]:
    """Keep the host's copies on a small loop device."""
    image, folder = host.disk / "small.img", f"/var/lib/docker/{COPIES}"
    subprocess.run(["mkfs.ext4", "-q", "-m0", image, f"{megabytes}M"], check=True, capture_output=True)
    host.run("mkdir", "-p", folder)
    host.run("mount", "-o", "loop", str(image), folder)
    try:
        yield host.path(folder)
    finally:
        host.run("umount", "--lazy", folder)
        image.unlink()


def test_small_target_full_target_and_cut_link_leave_the_task_running() -> None:
    with database_on_worker(workers=2, megabytes=50) as (cluster, database), database.writing() as writer:
        source, target = (host for host in home_and_others(cluster) if host.name != "m1")
        container = cluster.containers(source.name)

        with small_disk(target, 100) as disk:
            output = cluster.pyswarm("m1", "volume", "move", NAME, "--to", target.name, check=False)
            assert "free, but needs" in output
            assert not (disk / NAME).exists()

        with small_disk(target, 400) as disk, limited(source, megabits=100):
            start_move(cluster, target)
            catch("the copy begins", lambda: receives(target))
            with (disk / ".other").open("wb") as file:
                free = os.statvfs(disk)
                os.posix_fallocate(file.fileno(), 0, free.f_bavail * free.f_frsize - 20 * MEGABYTE)
            assert "is full" in wait_for_end(cluster, NAME)["Transfer"]["Error"]
            assert not (disk / NAME).exists()

        with limited(source, megabits=100):
            start_move(cluster, target)
            catch("the copy begins", lambda: receives(target))
            source.run("ip", "route", "add", "blackhole", target.address)  # both nodes still reach the manager
            error = wait_for_end(cluster, NAME)["Transfer"]["Error"]
            assert "TCP port 7947" in error
            assert source.address in error or target.address in error
            source.run("ip", "route", "del", "blackhole", target.address)
        writer.check()
        assert cluster.containers(source.name) == container

        cluster.pyswarm("m1", "volume", "move", NAME, "--to", target.name)
        writer.check()
        assert inspect(cluster, NAME)["Hostname"] == target.name


def test_standby_copy_loses_no_more_than_its_age_after_a_power_cut_during_a_copy() -> None:
    with database_on_worker(workers=2, megabytes=20, standby="30s") as (cluster, database):
        with database.writing() as writer:
            began = time.time()

            def data_time() -> float:
                at = inspect(cluster, NAME).get("Standby", {}).get("DataAt")
                return datetime.fromisoformat(at).timestamp() if at else 0

            wait_for("the standby copy has rows", lambda: data_time() > began + 1, timeout=180)
            source = home_and_others(cluster)[0]
            standby = cluster.host(inspect(cluster, NAME)["Standby"]["Hostname"])
            with limited(source, megabits=10):
                catch("the next copy begins", lambda: receives(standby))
                source.poweroff()
            wait_for("the node is down", lambda: inspect(cluster, NAME)["NodeState"] == "down")
            shown = data_time()

            cluster.pyswarm("m1", "volume", "restore", NAME, "--from", "standby", "--node-is-off")
            writer.wait_for_more()
            lost = writer.lost()
        assert min(writer.acknowledged.values()) < shown <= min(lost.values())
        assert inspect(cluster, NAME)["Hostname"] == standby.name
        database.check_integrity()

        source.boot()

        def is_set_aside() -> bool:
            copies = inspect(cluster, NAME)["Copies"]
            return any(
                (c["Hostname"], c["Kind"], c.get("ExpiresAt")) == (source.name, "set-aside", None) for c in copies
            )

        wait_for("the old data is set aside for good", is_set_aside)
        check_one_writer(cluster)


# These tests come last, because the hosts of their fixture exist until the end of the file.


@pytest.fixture(scope="module")
def managers() -> Iterator[tuple[Cluster, Database]]:
    with postgres_cluster(3, 0, on_disk=True) as cluster:
        database = create_postgres(cluster, "db", 5432, NAME)
        database.fill(megabytes=20)
        yield cluster, database


def _field(path: Path, key: str) -> object:
    with suppress(FileNotFoundError):
        return json.loads(path.read_text()).get(key)
    return None


STEPS = ("copy", "stop", "final copy", "sync", "new home", "start")


def step_signs(cluster: Cluster, leader: Host, target: Host) -> list[Callable[[], object]]:
    """Return a condition for each of STEPS that holds when the step begins."""
    incoming, generation = copy_folder(target, NAME, "incoming"), inspect(cluster, NAME)["Generation"]
    marker = data_folder(target, NAME).with_name("pyswarm.json")
    return [
        lambda: receives(target),
        lambda: inspect(cluster, NAME, leader.name)["Transfer"]["Step"] == "stopping",
        lambda: inspect(cluster, NAME, leader.name)["Transfer"]["Step"] == "finishing" and receives(target),
        (incoming / "completed-by").exists,
        lambda: _field(incoming / "copy.json", "is_complete"),
        lambda: _field(marker, "generation") == generation + 1,
    ]


@pytest.mark.parametrize("step", STEPS)
@pytest.mark.parametrize("victim", ["source", "target", "leader"])
def test_power_cut_at_each_step_leaves_one_home_one_writer_and_all_rows(
    managers: tuple[Cluster, Database], victim: str, step: str
) -> None:
    cluster, database = managers
    leader = cluster.host(cluster.leader())
    if home_and_others(cluster)[0].name == leader.name:
        start_move(cluster, home_and_others(cluster)[1])
        assert wait_for_end(cluster, NAME)["Transfer"]["Step"] == "done"
    source, target = (host for host in home_and_others(cluster) if host.name != leader.name)
    (copy_folder(target, NAME, "incoming") / "completed-by").unlink(missing_ok=True)
    host = {"source": source, "target": target, "leader": leader}[victim]
    signs = step_signs(cluster, leader, target)
    signs = signs[:1] if step == "copy" else signs[STEPS.index(step) :]  # a short step may be over when it is checked

    with database.writing() as writer:
        start_move(cluster, target)
        catch(f"the step {step} begins", lambda: any(sign() for sign in signs))
        host.poweroff()
        if STEPS.index(step) % 2 == 0:  # in the other cases, the host may return before it counts as down
            other = next(each.name for each in cluster.hosts if each.name != host.name)
            wait_for(
                "the node is down",
                ignoring_errors(lambda: cluster.nodes(other)[host.name]["Status"]["State"] == "down"),
            )
        host.boot()
        host.wait_for_engine()
        cluster.wait_ready(3)
        volume = wait_for_end(cluster, NAME)
        writer.check()
    print(volume["Transfer"]["Step"], volume["Transfer"]["Error"])
    assert volume["Hostname"] == (target if volume["Transfer"]["Step"] == "done" else source).name
    check_one_writer(cluster)
    database.check_integrity()
