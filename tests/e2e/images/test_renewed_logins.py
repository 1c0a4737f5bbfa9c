"""A timer may renew a registry's login at any time: later pulls use it, and nothing else changes."""

import base64
import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pyswarm.common.socket_path import DEFAULT_SOCKET
from pyswarm.tools.dev.init import ENGINE_SOCKET
from tests.support.lab.cluster import Cluster, end, new_hosts
from tests.support.servers.engine_api import EngineApi
from tests.support.servers.registry import ADDRESS, PASSWORD, USER, push_busybox, registry_command
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900), pytest.mark.programs("docker-registry")]

IMAGE = f"{ADDRESS}/busybox:v1"
SERVER = ("sh", "-c", '[ $V = broken ] && exit 1; trap "exit 0" TERM; sleep 9999 & wait')
both_clients = pytest.mark.parametrize("client", ["pyswarm", "docker"])


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """One host, with a registry that needs a password on its loopback address."""
    with new_hosts(managers=1, workers=0) as hosts:
        host = hosts.host("m1")
        command = host.command(*registry_command(tmp_path_factory.mktemp("registry"), ADDRESS))
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as registry:
            try:
                push_busybox(EngineApi(host.path(ENGINE_SOCKET)))
                hosts.form()
                yield hosts
            finally:
                end(registry)


class Timer:
    """Runs a client's commands on the host, with a login."""

    def __init__(self, cluster: Cluster, client: str, folder: Path) -> None:
        self._host, self._client, self._folder = cluster.host("m1"), client, folder

    def run(self, password: str, *arguments: str) -> None:
        auth = base64.b64encode(f"{USER}:{password}".encode()).decode()
        (self._folder / "config.json").write_text(json.dumps({"auths": {ADDRESS: {"auth": auth}}}))
        variables = (f"DOCKER_CONFIG={self._folder}", f"DOCKER_HOST=unix://{DEFAULT_SOCKET}")
        self._host.run("env", *variables, self._client, *arguments)

    def create(self, password: str, name: str, *arguments: str) -> None:
        flags = ("--detach", "--no-resolve-image", "--with-registry-auth", "--name", name)
        self.run(password, "service", "create", *flags, *arguments)

    def renew(self, password: str, *services: str) -> None:
        for name in services:
            self.run(password, "service", "update", "--detach", "--with-registry-auth", name)


def inspect(cluster: Cluster, name: str) -> Any:
    return cluster.api("m1").get(f"/services/{name}")


def states(cluster: Cluster, name: str) -> list[str]:
    return sorted(task["Status"]["State"] for task in cluster.tasks(name))


@both_clients
def test_rejected_task_starts_with_the_new_login(cluster: Cluster, client: str, tmp_path: Path) -> None:
    timer, name = Timer(cluster, client, tmp_path), f"{client}-denied"
    cluster.host("m1").run("docker", "rmi", "--force", IMAGE, check=False)
    timer.create("expired", name, "--restart-condition", "none", "--env", "V=1", IMAGE, *SERVER)
    wait_for("the pull is denied", lambda: states(cluster, name) == ["rejected"])
    timer.renew(PASSWORD, name)
    cluster.wait_running(name, 1)
    cluster.pyswarm("m1", "service", "rm", name)


@both_clients
def test_new_login_changes_no_paused_update_rollback_or_job(cluster: Cluster, client: str, tmp_path: Path) -> None:
    timer = Timer(cluster, client, tmp_path)
    one, job, three = (f"{client}-{name}" for name in ("one", "job", "three"))
    timer.create(PASSWORD, one, "--env", "V=1", IMAGE, *SERVER)
    timer.create(PASSWORD, job, "--mode", "replicated-job", IMAGE, "date")
    timer.create(PASSWORD, three, "--replicas", "3", "--update-delay", "10s", "--env", "V=1", IMAGE, *SERVER)
    cluster.wait_running(three, 3)
    cluster.pyswarm("m1", "service", "update", "--quiet", "--env-add", "V=2", one)
    cluster.pyswarm("m1", "service", "update", "--detach", "--env-add", "V=broken", three)
    wait_for("the update is paused", lambda: inspect(cluster, three).get("UpdateStatus", {}).get("State") == "paused")
    wait_for("the job has run", lambda: states(cluster, job) == ["complete"])

    def unchanged() -> tuple[object, ...]:
        tasks = (task for name in (one, three) for task in cluster.running(name))
        good = {task["ID"] for task in tasks if "V=broken" not in task["Spec"]["ContainerSpec"]["Env"]}
        return good, inspect(cluster, three).get("UpdateStatus"), inspect(cluster, job)["JobStatus"]

    before = unchanged()
    for password in ("first", "second", "second", PASSWORD):
        timer.renew(password, one, job, three)
        assert unchanged() == before
    cluster.pyswarm("m1", "service", "rollback", "--quiet", one)
    (task,) = cluster.wait_running(one, 1)
    assert task["Spec"]["ContainerSpec"]["Env"] == ["V=1"]
    assert states(cluster, job) == ["complete"]
    cluster.pyswarm("m1", "service", "rm", one, job, three)
