"""The label `pyswarm.quorum` with Redis and Sentinel, on three hosts."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import Cluster, ignoring_errors, new_hosts
from tests.support.lab.containers import Container
from tests.support.lab.images import build_images, load_images
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.timeout(1200)]

_HERE = Path(__file__).parent
_IMAGE = str(_HERE / "redis-sentinel")
_NODES = ("m1", "m2", "m3")
_REFUSAL = "shop_redis has a quorum of 2, but only 1 of its members would be available"


@pytest.fixture(scope="module")
def hosts() -> Iterator[Cluster]:
    build_images(_IMAGE)
    with new_hosts(managers=3, workers=0) as hosts:
        load_images(hosts, {name: [_IMAGE] for name in _NODES})
        hosts.form()
        deploy(hosts, "m1")
        wait_for("the Sentinels know all members", lambda: all(knows_all(hosts, name) for name in _NODES))
        yield hosts


def deploy(hosts: Cluster, name: str, *variables: str, flags: tuple[str, ...] = (), exit_code: int = 0) -> str:
    command = ("timeout", "200", "pyswarm", "stack", "deploy", "--resolve-image=never", *flags, "shop")
    done = hosts.host(name).run("env", "-C", str(_HERE / "sentinel"), *variables, *command, check=False, timeout=400)
    output = (done.stdout + done.stderr).decode()
    print(output)
    assert done.returncode == exit_code
    return output


def member_on(hosts: Cluster, name: str) -> str:
    (container_id,) = hosts.containers(name, label=["com.docker.swarm.service.name=shop_redis"])
    return container_id


def redis(hosts: Cluster, name: str, command: str) -> list[str]:
    return Container(hosts.host(name), member_on(hosts, name)).run(f"redis-cli {command}")


def knows_all(hosts: Cluster, name: str) -> bool:
    """Return whether the Sentinel has found both replicas. It asks the primary for them only every 10 s."""
    return "slaves=2,sentinels=3" in "".join(redis(hosts, name, "-p 26379 info sentinel"))


def primary(hosts: Cluster, names=_NODES) -> str:
    return wait_for("a primary", lambda: [name for name in names if redis(hosts, name, "role")[0] == "master"])[0]


def wait_for_healthy(hosts: Cluster, name: str, count: int) -> None:
    def is_reported() -> bool:
        return f"healthy members: {count} of 3" in hosts.pyswarm(name, "service", "explain", "shop_redis", check=False)

    wait_for(f"{count} healthy members", ignoring_errors(is_reported), timeout=180)


def drain(hosts: Cluster, name: str, *flags: str) -> str:
    return hosts.pyswarm(name, "node", "update", "--availability", "drain", *flags, name, check=False)


def test_replica_that_stops_replicating_is_reported_and_outlives_a_restart_of_its_daemon(hosts: Cluster) -> None:
    first = primary(hosts)
    replica = next(name for name in _NODES if name != first)
    container_id = member_on(hosts, replica)
    redis(hosts, replica, "config set masterauth wrong")
    redis(hosts, replica, "client kill type master")
    wait_for_healthy(hosts, first, 2)
    assert _REFUSAL in drain(hosts, first)
    hosts.stop_daemon(replica)
    hosts.start_daemons(replica)
    hosts.wait_ready(3)
    hosts.check_runs_tasks(replica)
    redis(hosts, replica, "config set masterauth ''")
    wait_for_healthy(hosts, first, 3)
    assert member_on(hosts, replica) == container_id
    assert " unhealthy " in hosts.pyswarm(first, "service", "history", "shop_redis")


def test_data_survives_the_loss_of_the_primary_and_an_update(hosts: Cluster) -> None:
    lose_the_primary_and_deploy(hosts)
    update_all_members(hosts)


def lose_the_primary_and_deploy(hosts: Cluster) -> None:
    lost = primary(hosts)
    others = [name for name in _NODES if name != lost]
    redis(hosts, lost, "set order 1")
    wait_for("the replicas have the order", lambda: all(redis(hosts, name, "get order") == ["1"] for name in others))
    hosts.host(lost).poweroff()
    new = primary(hosts, others)
    assert redis(hosts, new, "incr order") == ["2"]
    wait_for("the replica follows", lambda: all(redis(hosts, name, "get order") == ["2"] for name in others))
    wait_for_healthy(hosts, new, 2)
    wait_for("the end of the grace period", lambda: "is missing" in hosts.pyswarm(new, "status", check=False))
    status = hosts.pyswarm(new, "status", check=False)
    print(status)
    assert "the quorum of 2 is lost" in status
    assert _REFUSAL in drain(hosts, new)
    before = [member_on(hosts, name) for name in others]
    assert "is missing; healthy members: 2 of 3" in deploy(hosts, new, "WEB=2")
    output = deploy(hosts, new, "WEB=2", "REDIS=2", flags=("--timeout=45s",), exit_code=1)
    print(hosts.pyswarm(new, "service", "history", "shop_redis"))
    assert "the update cannot restart these" in output
    assert "was reverted" in output
    assert [member_on(hosts, name) for name in others] == before
    hosts.dev("poweron", lost)
    hosts.start_daemons(lost)
    wait_for_healthy(hosts, new, 3)
    wait_for("the former primary follows", lambda: redis(hosts, lost, "get order") == ["2"])


def update_all_members(hosts: Cluster) -> None:
    before = {member_on(hosts, name) for name in _NODES}
    deploy(hosts, "m1", "WEB=2", "REDIS=3")
    assert before.isdisjoint(member_on(hosts, name) for name in _NODES)
    assert redis(hosts, primary(hosts), "get order") == ["2"]


@spoils_fixtures
def test_second_drain_needs_force_also_through_another_manager_than_the_leader(hosts: Cluster) -> None:
    wait_for_healthy(hosts, "m1", 3)
    first = primary(hosts)
    assert "shop_redis has one member less" in drain(hosts, next(name for name in _NODES if name != first))
    command = ("node", "update", "--availability", "drain", first)
    assert _REFUSAL in hosts.pyswarm(hosts.follower(), *command, check=False)
    assert f"WARNING: {_REFUSAL}" in hosts.pyswarm(hosts.follower(), *command, "--force")
    assert hosts.nodes()[first]["Spec"]["Availability"] == "drain"
