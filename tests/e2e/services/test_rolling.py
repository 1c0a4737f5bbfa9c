"""Tests updates, rollbacks and scaling on five hosts."""

import os

import pytest

from tests.support.lab.cluster import Cluster, ignoring_errors
from tests.support.lab.load import load_on
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(500)]
PORT = 8080
REPLICAS = 5
REQUESTS = int(os.environ.get("ROLLING_REQUESTS", "1000"))
"""`test_no_request_fails_while_all_tasks_are_replaced` repeats updates until clients have sent this many requests."""
TIMEOUT = 300.0
# On SIGTERM, the server finishes its open requests before it ends.
SERVE = "mkdir /www; echo $VERSION > /www/index.html; httpd -f -p 80 -h /www & trap 'sleep 1; exit 0' TERM; wait"


@pytest.fixture(scope="module")
def web(cluster: Cluster) -> Cluster:
    flags = ("--replicas", str(REPLICAS), "--publish", f"{PORT}:80", "--restart-delay", "0s", "--env", "VERSION=one")
    rolling = ("--update-parallelism", "2", "--update-monitor", "1s", "--rollback-parallelism", "2")
    command = ("busybox", "sh", "-c", SERVE)
    cluster.pyswarm("m1", "service", "create", "--detach", "--name", "web", *flags, *rolling, *command)
    wait_for("all tasks run", ignoring_errors(lambda: len(cluster.running("web")) == REPLICAS), TIMEOUT)
    return cluster


def update_state(cluster: Cluster, service: str = "web") -> str:
    state: str = cluster.api("m1").get(f"/services/{service}").get("UpdateStatus", {}).get("State", "")
    return state


def versions(cluster: Cluster) -> set[str]:
    return {task["Spec"]["ContainerSpec"]["Env"][0] for task in cluster.running("web")}


def test_no_request_fails_when_a_node_gets_its_first_published_task(cluster: Cluster) -> None:
    """A node learns of the other nodes only with this task. This test runs before `web` has tasks on every node."""
    flags = ("--name", "single", "--publish", f"{PORT + 1}:80", "--env", "VERSION=m1")
    rolling = ("--update-order", "start-first", "--update-monitor", "1s", "--constraint", "node.hostname==m1")
    cluster.pyswarm("m1", "service", "create", *flags, *rolling, "busybox", "sh", "-c", SERVE)
    for host in cluster.hosts:
        cluster.answers(host, PORT + 1, 1)
    with load_on([(host.address, PORT + 1) for host in cluster.hosts]) as load:
        wait_for("the first request is answered", load.requests)
        for old, new in (("m1", "w1"), ("w1", "m2")):
            move = ("--constraint-rm", f"node.hostname=={old}", "--constraint-add", f"node.hostname=={new}")
            cluster.pyswarm("m1", "service", "update", *move, "--env-add", f"VERSION={new}", "single")
    cluster.pyswarm("m1", "service", "rm", "single")
    assert load.seen.responses == {"m1", "w1", "m2"}
    assert not load.seen.failures


@pytest.mark.parametrize("order", ["stop-first", "start-first"])
def test_no_request_fails_while_all_tasks_are_replaced(web: Cluster, order: str) -> None:
    during = rounds = 0
    with load_on([(host.address, PORT) for host in web.hosts]) as load:
        wait_for("the first request is answered", load.requests)
        while during < REQUESTS:
            rounds += 1
            change = ("--update-order", order, "--update-delay", "2s", "--env-add", f"VERSION={order}-{rounds}")
            before = load.requests()
            web.pyswarm("m1", "service", "update", "--detach", *change, "web")
            wait_for("the update is completed", ignoring_errors(lambda: update_state(web) == "completed"), TIMEOUT)
            during += load.requests() - before
            assert versions(web) == {f"VERSION={order}-{rounds}"}
    print(f"{order}: {during} requests during {rounds} updates, failed: {load.seen.failures}")
    assert not load.seen.failures
    assert all("DataPlane" not in node["Description"] for node in web.nodes().values()), (
        "the relay served the requests instead of the kernel"
    )
    assert {f"{order}-{number}" for number in range(1, rounds + 1)} <= load.seen.responses


def test_no_request_fails_while_a_failed_update_is_rolled_back(web: Cluster) -> None:
    before = versions(web)
    with load_on([(host.address, PORT) for host in web.hosts]) as load:
        bad = ("--image", "nobody/nothing:1", "--no-resolve-image", "--update-failure-action", "rollback")
        web.pyswarm("m1", "service", "update", "--detach", *bad, "--update-order", "start-first", "web")
        state = ignoring_errors(lambda: update_state(web) == "rollback_completed")
        wait_for("the rollback is completed", state, TIMEOUT)
    assert not load.seen.failures
    assert len(web.running("web")) == REPLICAS
    assert versions(web) == before


def test_scaled_service_runs_the_new_number_of_tasks(web: Cluster) -> None:
    for replicas in (7, 5):
        web.pyswarm("m1", "service", "scale", "--detach", f"web={replicas}")
        counts = ignoring_errors(lambda: sum(len(web.containers(host.name)) for host in web.hosts))
        wait_for(f"{replicas} containers run", lambda replicas=replicas, counts=counts: counts() == replicas, TIMEOUT)
        tasks = ignoring_errors(lambda: len(web.running("web")))
        wait_for(f"{replicas} tasks run", lambda replicas=replicas, tasks=tasks: tasks() == replicas)
    loads = [len(web.containers(host.name)) for host in web.hosts]
    assert loads == [1] * 5, "one task must run on each node"
