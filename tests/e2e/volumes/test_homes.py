"""A database stays with its data through updates and the loss of its node, and never runs twice."""

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from functools import partial
from pathlib import Path

import pytest

from core.settings.volumes import PLACEMENT, SHARING
from tests.support.lab.cluster import HOST_NETWORK, SILENCE, Cluster
from tests.support.lab.databases import (
    DATA,
    IMAGE,
    PASSWORD,
    Database,
    create_postgres,
    postgres_cluster,
    postgres_flags,
)
from tests.support.lab.volumes import (
    containers_of,
    docker,
    node_of,
    power_on,
    replacing_task,
    volumes,
    wait_for_explanation,
    wait_for_state,
)
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

PORT = 5432
ON_WORKERS = ("--constraint", "node.role==worker")
"""Keeps a task from the only manager, which must not lose its power."""
SLEEPER = ("--detach", "--stop-grace-period", "0s", *HOST_NETWORK, "busybox", "sleep", "1d")
STACK = f"""
version: "3.8"
services:
  db:
    image: {IMAGE}
    environment: {{POSTGRES_PASSWORD: {PASSWORD}, PGDATA: {DATA}}}
    ports: ["0.0.0.0:{PORT}:5432"]
    stop_signal: SIGINT
    volumes: ["data:{DATA}"]
volumes:
  data:
"""

Command = partial[str]


@pytest.fixture(scope="module")
def hosts() -> Iterator[Cluster]:
    with postgres_cluster(managers=1, workers=2) as cluster:
        yield cluster


@pytest.fixture
def cluster(hosts: Cluster) -> Iterator[Cluster]:
    """Return the module's cluster. After the test, repair its hosts, and remove its services and volumes."""
    yield hosts
    for host in hosts.hosts:
        host.boot()
        host.thaw()
        host.reconnect()
        host.wait_for_engine()
    hosts.wait_ready(len(hosts.hosts))
    for service in hosts.api("m1").get("/services"):
        hosts.pyswarm("m1", "service", "rm", service["ID"])
    wait_for("all containers are removed", lambda: not any(hosts.containers(h.name, all=True) for h in hosts.hosts))
    for name in volumes(hosts):
        hosts.pyswarm("m1", "volume", "rm", name)
    for host in hosts.hosts:
        host.run("sh", "-c", "docker volume ls --quiet | xargs --no-run-if-empty docker volume rm")


@pytest.fixture(params=["pyswarm", "docker"])
def client(request: pytest.FixtureRequest, cluster: Cluster) -> Command:
    """Return a function that runs `pyswarm` or `docker` with its arguments."""
    return partial(cluster.pyswarm, "m1") if request.param == "pyswarm" else partial(docker, cluster)


def create(cluster: Cluster, client: Command, *flags: str, labels: dict[str, str] | None = None) -> Database:
    """Create the service `db` with the volume `data`."""
    own_flags = postgres_flags("db", PORT, "data", labels, for_docker=client.func is docker)
    client("service", "create", *own_flags, *flags, IMAGE)
    database = Database(cluster, PORT)
    database.create_table()
    return database


def test_updates_rebalance_and_a_new_deployment_keep_the_node_and_all_rows(
    cluster: Cluster, client: Command, tmp_path: Path
) -> None:
    file = tmp_path / "stack.yml"
    file.write_text(STACK)
    deploy = partial(client, "stack", "deploy", "--resolve-image", "never", "-c", str(file), "shop")
    deploy()
    database = Database(cluster, PORT)
    database.create_table()
    home = node_of(cluster, "shop_db")
    # Without its volume, the database would go to one of the idle nodes.
    client("service", "create", "--name", "busy", "--replicas", "3", "--constraint", f"node.hostname=={home}", *SLEEPER)
    cluster.wait_running("busy", 3)

    with database.writing() as writer:
        for _ in range(10):
            with replacing_task(cluster, "shop_db"):
                client("service", "update", "--force", "--detach", "--no-resolve-image", "shop_db")
            writer.check()
            assert containers_of(cluster, "shop_db").keys() == {home}

        api = cluster.api("m1")
        wait_for("the update has ended", lambda: api.get("/services/shop_db")["UpdateStatus"]["State"] == "completed")
        cluster.pyswarm("m1", "service", "rebalance", "--all")
        writer.check()
        assert containers_of(cluster, "shop_db").keys() == {home}

        client("stack", "rm", "shop")
        wait_for("the containers are removed", lambda: not containers_of(cluster, "shop_db"))
        wait_for("the network is removed", lambda: "shop_default" not in client("network", "ls"))
        assert volumes(cluster)["shop_data"]["Hostname"] == home
        deploy()
        writer.check()
        assert containers_of(cluster, "shop_db").keys() == {home}
    database.check_integrity()
    client("stack", "rm", "shop")


def test_task_waits_for_its_node_after_a_power_cut(cluster: Cluster, client: Command) -> None:
    database = create(cluster, client, *ON_WORKERS)
    home = node_of(cluster, "db")
    with database.writing() as writer:
        cluster.host(home).poweroff()
        wait_for_state(cluster, home, "down")
        wait_for_explanation(cluster, "db", home, "volume data", "pyswarm volume ")
        client("service", "update", "--force", "--detach", "--no-resolve-image", "db")
        time.sleep(SILENCE)
        assert containers_of(cluster, "db") == {}

        power_on(cluster, home)
        writer.check()
    assert containers_of(cluster, "db").keys() == {home}
    database.check_integrity()


@pytest.mark.parametrize(("begin", "end", "seconds"), [("cut", "reconnect", 60), ("freeze", "thaw", 2 * SILENCE)])
def test_unreachable_node_keeps_its_only_container(cluster: Cluster, begin: str, end: str, seconds: float) -> None:
    database = create_postgres(cluster, "db", PORT, "data", *ON_WORKERS)
    home = node_of(cluster, "db")
    before = containers_of(cluster, "db")
    started = database.query("SELECT pg_postmaster_start_time()")
    with database.writing() as writer:
        getattr(cluster.host(home), begin)()
        time.sleep(seconds)
        wait_for_state(cluster, home, "down")
        getattr(cluster.host(home), end)()
        wait_for_state(cluster, home, "ready")
        writer.check()
        time.sleep(SILENCE)  # a late order to stop would arrive in this time
        writer.check()
    assert containers_of(cluster, "db") == before
    assert len(cluster.tasks("db")) == 1
    assert database.query("SELECT pg_postmaster_start_time()") == started


def overlap_in_a_start_first_update(cluster: Cluster, client: Command) -> bool:
    """Update the service `db`, and return whether its new container started before the old one had ended."""
    home = node_of(cluster, "db")
    (old,) = containers_of(cluster, "db")[home]
    with replacing_task(cluster, "db"):
        client("service", "update", "--force", "--detach", "--no-resolve-image", "db")
    wait_for("the old container has ended", lambda: old not in cluster.containers(home))
    assert containers_of(cluster, "db").keys() == {home}
    (new,) = set(containers_of(cluster, "db")[home]) - {old}
    ended, started = (
        each["State"] for each in json.loads(cluster.host(home).run("docker", "inspect", old, new).stdout)
    )
    return datetime.fromisoformat(started["StartedAt"]) < datetime.fromisoformat(ended["FinishedAt"])


SLOW_START_FIRST = ("--update-order", "start-first", "--stop-signal", "SIGTERM", "--stop-grace-period", "15s")
"""After SIGTERM, PostgreSQL serves its connected clients until it is killed."""


def test_start_first_update_waits_for_the_end_of_the_old_server(cluster: Cluster, client: Command) -> None:
    database = create(cluster, client, *SLOW_START_FIRST)
    with database.writing() as writer:
        assert not overlap_in_a_start_first_update(cluster, client)
        writer.check()
    database.check_integrity()


def test_start_first_update_overlaps_on_a_shared_volume(cluster: Cluster, client: Command) -> None:
    with create(cluster, client, *SLOW_START_FIRST, labels={SHARING: "all"}).writing():
        assert overlap_in_a_start_first_update(cluster, client)


@contextmanager
def only_on_w1(cluster: Cluster) -> Iterator[None]:
    """Place the tasks that start in the block on w1."""
    for name in ("m1", "w2"):
        cluster.pyswarm("m1", "node", "update", "--availability", "pause", name)
    try:
        yield
    finally:
        for name in ("m1", "w2"):
            cluster.pyswarm("m1", "node", "update", "--availability", "active", name)


def test_services_without_bound_volumes_fail_over(cluster: Cluster, client: Command) -> None:
    in_memory = "volume-driver=local,volume-opt=type=tmpfs,volume-opt=device=tmpfs"
    others = {
        "plain": ("--replicas", "1"),
        "options": ("--mount", f"source=memory,target=/data,{in_memory}"),
        "replicas": ("--mount", f"source=each,target=/data,volume-label={PLACEMENT}=any", "--replicas", "3"),
        "global": ("--mount", "source=everywhere,target=/data", "--mode", "global"),
    }
    expected = {"db": 1, "plain": 1, "options": 1, "replicas": 3, "global": 1}
    with only_on_w1(cluster):
        database = create(cluster, client, labels={PLACEMENT: "any"})
        for name, flags in others.items():
            client("service", "create", "--name", name, "--restart-delay", "1s", *flags, *SLEEPER)
            cluster.wait_running(name, expected[name])
    cluster.wait_running("global", 3)
    assert volumes(cluster) == {}

    lost = cluster.nodes()["w1"]["ID"]
    cluster.host("w1").poweroff()
    wait_for_state(cluster, "w1", "down")
    del expected["global"]  # its task waits for the node
    for name, count in expected.items():
        wait_for(
            f"{name} runs on the other nodes",
            lambda name=name, count=count: [t["NodeID"] != lost for t in cluster.running(name)] == [True] * count,
        )
    assert sum(task["NodeID"] != lost for task in cluster.running("global")) == 2
    created = {task["CreatedAt"] for name in ("db", "plain", "options") for task in cluster.running(name)}
    assert len(created) == 1, "single tasks must be replaced together with that of the service without a volume"
    assert database.is_empty()
    assert volumes(cluster) == {}
    power_on(cluster, "w1")
    cluster.wait_running("global", 3)
