"""A database keeps its node and its rows, and never runs twice: in both directions, and through kills and failures."""

from collections.abc import Iterator
from itertools import count

import pytest

from tests.support.lab.cluster import Cluster
from tests.support.lab.databases import load_postgres
from tests.support.lab.handovers import deploy_database, migrate, migrate_until, recording_runs
from tests.support.lab.swarm import Swarm, both_clusters, web_service
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(1800)]


@pytest.fixture(scope="module")
def swarm() -> Iterator[Swarm]:
    with both_clusters(1, 1) as (swarm, cluster):
        load_postgres(cluster)
        cluster.pyswarm("m1", "update", "--volume-placement", "prefer")
        yield swarm


@pytest.fixture
def cluster(swarm: Swarm) -> Cluster:
    return swarm.cluster


def test_database_keeps_its_node_and_rows_when_moved_moved_back_and_moved_again(swarm: Swarm, cluster: Cluster) -> None:
    database = deploy_database(swarm, "shop", web=web_service())
    with recording_runs(swarm, "shop_db") as runs:
        for command in ("move", "back", "move"):
            with database.writing() as writer:
                migrate(cluster, command, "shop")
                writer.check()
    assert [run[:2] for run in runs] == [("w1", name) for name in ("Swarm", "pyswarm", "Swarm", "pyswarm")]
    volume = cluster.api("m1").get("/pyswarm/volumes/shop_data")
    assert (volume["Hostname"], volume["Placement"]) == ("w1", "pin")
    assert not cluster.api("m1").get("/services/shop_db")["Spec"]["TaskTemplate"]["Placement"].get("Constraints")
    assert not swarm.running("shop_db") + swarm.running("shop_web")

    swarm.docker("m1", "service", "rollback", "--detach", "shop_db")
    assert swarm.api().get("/services/shop_db")["Spec"]["Mode"] == {"Replicated": {"Replicas": 0}}


@pytest.mark.nightly
def test_back_follows_a_volume_that_has_moved_in_pyswarm(swarm: Swarm, cluster: Cluster) -> None:
    database = deploy_database(swarm, "moved")
    with database.writing() as writer, recording_runs(swarm, "moved_db") as runs:
        migrate(cluster, "move", "moved")
        cluster.pyswarm("m1", "volume", "move", "moved_data", "--to", "m1")
        writer.wait_for_more()
        cluster.pyswarm("m1", "stack", "rm", "--detach", "moved")
        assert "moved_db is pinned to m1" in migrate(cluster, "back", "moved")
        writer.check()
    assert [run[:2] for run in runs] == [("w1", "Swarm"), ("w1", "pyswarm"), ("m1", "pyswarm"), ("m1", "Swarm")]


@pytest.mark.nightly
def test_killed_command_continues_when_it_is_repeated(swarm: Swarm, cluster: Cluster) -> None:
    database = deploy_database(swarm, "again", web=web_service())
    with database.writing(pause=0.3) as writer, recording_runs(swarm, "again_db") as runs:
        for command in ("move", "back"):
            assert next(number for number in count(1) if not migrate_until(cluster, number, command, "again")) > 3
            writer.check()
    assert [run[:2] for run in runs] == [("w1", name) for name in ("Swarm", "pyswarm", "Swarm")]


@pytest.mark.nightly
@pytest.mark.parametrize(("command", "other"), [("move", "back"), ("back", "move")], ids=["forward", "backward"])
def test_command_that_is_killed_after_any_change_can_be_reversed(
    command: str, other: str, swarm: Swarm, cluster: Cluster
) -> None:
    stack = f"killed-{command}"
    database = deploy_database(swarm, stack, web=web_service())
    with database.writing(pause=0.3) as writer, recording_runs(swarm, f"{stack}_db") as runs:
        migrate(cluster, other, stack)
        for changes in count(1):
            is_killed = migrate_until(cluster, changes, command, stack)
            migrate(cluster, other, stack)
            writer.check()
            counts = [len(each.running(f"{stack}_web")) for each in (swarm, cluster)]
            assert counts == ([1, 0] if other == "back" else [0, 1])
            if not is_killed:
                break
    assert changes > 5
    assert {run.host for run in runs} == {"w1"}


@pytest.mark.nightly
def test_nothing_starts_until_a_slow_container_has_ended(swarm: Swarm, cluster: Cluster) -> None:
    """Swarm deletes the task before that. The service has no volume, so no agent's guard can help."""
    slow = web_service(stop_grace_period="15s", command=["sleep", "999"])
    swarm.deploy("slow", {"version": "3.8", "services": {"app": slow}})
    swarm.wait_running("slow_app", 1)
    migrate(cluster, "copy")
    arguments = ("--stop-first", "slow_app", "slow")
    with recording_runs(swarm, "slow_app") as runs:
        for command in ("back", "move"):
            assert migrate_until(cluster, 2, "move", *arguments)
            assert swarm.api().get("/services/slow_app")["Spec"]["Mode"] == {"Replicated": {"Replicas": 0}}
            swarm.docker("m1", "service", "update", "--detach", "slow_app")
            migrate(cluster, command, *arguments)
    assert [run.cluster for run in runs] == ["Swarm", "Swarm", "pyswarm"]


@pytest.mark.nightly
def test_move_that_fails_returns_the_database_to_swarm(swarm: Swarm, cluster: Cluster) -> None:
    database = deploy_database(swarm, "broken", web=web_service())
    cluster.pyswarm("m1", "service", "update", "--detach", "--entrypoint", "false", "broken_db")
    with database.writing() as writer, recording_runs(swarm, "broken_db") as runs:
        output = migrate(cluster, "move", "broken", check=False)
        assert "non-zero exit (1)" in output
        assert "The move has failed, and broken runs in Swarm again" in output
        writer.check()
    assert {run.host for run in runs} == {"w1"}
    assert [len(each.running("broken_web")) for each in (swarm, cluster)] == [1, 0]


@pytest.mark.nightly
def test_service_that_finds_no_node_stops_the_move_before_the_database_stops(swarm: Swarm, cluster: Cluster) -> None:
    deploy_database(swarm, "early", web=web_service())
    cluster.pyswarm("m1", "service", "update", "--detach", "--constraint-add", "node.labels.a==b", "early_web")
    with recording_runs(swarm, "early_db") as runs:
        assert "no suitable node" in migrate(cluster, "move", "early", check=False)
    assert [run[:2] for run in runs] == [("w1", "Swarm")]


@pytest.mark.nightly
@pytest.mark.parametrize("mount", ["type=volume,source=guarded", "type=bind,source=/srv/host"])
def test_task_waits_for_swarms_writer_without_migrate(mount: str, swarm: Swarm, cluster: Cluster) -> None:
    def create(name: str, options: str = "") -> tuple[str, ...]:
        flags = ("--detach", "--no-resolve-image", "--constraint", "node.hostname==w1", "--stop-grace-period", "1s")
        mounted = f"{mount},target=/data{options}"
        return ("service", "create", *flags, "--name", name, "--mount", mounted, "busybox", "sleep", "999")

    writer = mount.partition(",")[0].removeprefix("type=")  # the other case's container may still be stopping
    swarm.docker("m1", *create(writer))
    swarm.wait_running(writer, 1)
    with recording_runs(swarm, writer) as runs:
        cluster.pyswarm("m1", *create(writer))
        cluster.pyswarm("m1", *create("reader", ",readonly"))
        text = f"Docker Swarm's service {writer} writes to {mount.rpartition('=')[2]} on this node"
        wait_for("explain names Swarm's service", lambda: text in cluster.pyswarm("m1", "service", "explain", writer))
        cluster.wait_running("reader", 1)
        swarm.docker("m1", "service", "rm", writer)
        cluster.wait_running(writer, 1)
    assert [run.cluster for run in runs] == ["Swarm", "pyswarm"]
    cluster.pyswarm("m1", "service", "rm", writer, "reader")
