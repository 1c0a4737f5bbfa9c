"""Jobs and a rebalance on five hosts, with real containers and the real docker command.

Ids in test names refer to docs/internals/swarm-behaviour.md.
"""

from collections import Counter
from datetime import datetime

import pytest

from tests.support.lab.cluster import HOST_NETWORK, Cluster, ignoring_errors
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]
DOCKER = ("docker", "-H", "unix:///run/pyswarm/pyswarm.sock")


def docker(cluster: Cluster, host: str, *arguments: str) -> list[str]:
    return cluster.host(host).run(*DOCKER, *arguments).stdout.decode().splitlines()


def states(cluster: Cluster, service: str) -> Counter[str]:
    return Counter(task["Status"]["State"] for task in cluster.tasks(service))


def test_JOB_01_docker_command_waits_for_the_end_of_a_job(cluster: Cluster) -> None:
    flags = (*HOST_NETWORK, "--mode", "replicated-job", "--replicas", "3", "--max-concurrent", "2")
    output = docker(
        cluster, "m1", "service", "create", "--name", "count", *flags, "busybox", "sh", "-c", "echo $HOSTNAME"
    )
    assert output[-1] == "job complete"
    assert states(cluster, "count") == {"complete": 3}
    listed = docker(cluster, "m2", "service", "ls", "--format", "{{.Name}} {{.Mode}} {{.Replicas}}")
    assert listed == ["count replicated job 0/2 (3/3 completed)"]
    assert len(cluster.pyswarm("m3", "service", "logs", "--raw", "count").splitlines()) == 3


def containers(cluster: Cluster) -> set[str]:
    """Return the ids of all containers, including ended containers."""
    return {container for host in cluster.hosts for container in cluster.containers(host.name, all=True)}


def test_JOB_03_update_repeats_a_job_and_removes_old_containers(cluster: Cluster) -> None:
    before = containers(cluster)
    output = cluster.pyswarm("m2", "service", "update", "--force", "count").splitlines()
    assert output[-1] == "job complete"
    assert states(cluster, "count") == {"complete": 3}
    assert {task["JobIteration"]["Index"] for task in cluster.tasks("count")} == {1}
    wait_for("the old containers are removed", lambda: not before & containers(cluster))


@pytest.mark.nightly
def test_JOB_04_global_job_runs_once_on_every_node(cluster: Cluster) -> None:
    flags = (*HOST_NETWORK, "--mode", "global-job")
    output = docker(cluster, "m3", "service", "create", "--name", "everywhere", *flags, "busybox", "true")
    assert output[-1] == "job complete"
    assert len({task["NodeID"] for task in cluster.tasks("everywhere")}) == 5
    assert states(cluster, "everywhere") == {"complete": 5}


@pytest.mark.nightly
def test_JOB_05_job_retries_a_failed_task_up_to_the_limit(cluster: Cluster) -> None:
    flags = (*HOST_NETWORK, "--mode", "replicated-job", "--restart-delay", "0s", "--restart-max-attempts", "2")
    docker(cluster, "m1", "service", "create", "-d", "--name", "fails", *flags, "busybox", "sh", "-c", "exit 3")
    failed = cluster.host("m1").run("pyswarm", "service", "update", "--force", "fails", check=False, timeout=120)
    assert failed.returncode == 1
    assert b"job failed: 0 out of 1 tasks completed: task: non-zero exit (3)" in failed.stderr
    wait_for("three tasks have failed", ignoring_errors(lambda: states(cluster, "fails") == {"failed": 3}))


@pytest.mark.nightly
def test_rebalance_uses_a_node_that_is_active_again(cluster: Cluster) -> None:
    cluster.pyswarm("m1", "node", "update", "--availability", "drain", "w1")
    cluster.serve("web", 2, 8080, "m1", "--constraint", "node.role==worker")
    cluster.pyswarm("m1", "node", "update", "--availability", "active", "w1")
    before = {task["ID"] for task in cluster.running("web")}
    output = cluster.pyswarm("m2", "service", "rebalance", "--start-first", "web").splitlines()
    assert output[-1] == "verify: Service web is rebalanced"
    now = cluster.wait_running("web", 2)
    assert len({task["NodeID"] for task in now}) == 2
    assert len(before & {task["ID"] for task in now}) == 1


def test_cron_job_runs_at_each_scheduled_time(cluster: Cluster) -> None:
    flags = (*HOST_NETWORK, "--detach", "--mode=replicated-job", "--label=pyswarm.cron=*/3 * * * * *")
    docker(
        cluster, "m1", "service", "create", "--name=tick", *flags, "busybox", "sh", "-c", "echo $PYSWARM_SCHEDULED_AT"
    )

    def times() -> list[datetime]:
        return list(map(datetime.fromisoformat, cluster.pyswarm("m1", "service", "logs", "--raw", "tick").split()))

    found = wait_for("two runs", ignoring_errors(lambda: len(found := times()) >= 2 and found))
    assert len(set(found)) == len(found)
    assert {time.second % 3 for time in found} == {0}
