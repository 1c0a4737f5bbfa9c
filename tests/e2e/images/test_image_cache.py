"""With `--image-cache on`, the cluster pulls an image from its registry once, and then does without the registry."""

import json
import os
import re
import signal
import subprocess
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from core.docker.image_cache import ORIGIN
from pyswarm.tools.dev.init import ENGINE_SOCKET
from tests.support.lab.cluster import Cluster, accepts, end, new_hosts
from tests.support.lab.newer_engine import use_containerd_store
from tests.support.lab.stored_images import BUSYBOX, engine_images, layer_of
from tests.support.servers.engine_api import EngineApi
from tests.support.servers.registry import credentials, registry_command
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

PORT = 5000


class Registry:
    """A registry with a password, on the host w2."""

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self._host = cluster.host("w2")
        self._folder = folder
        self.address = f"{self._host.address}:{PORT}"
        self.auth = credentials(address=self.address)

    @contextmanager
    def running(self) -> Iterator[None]:
        command = self._host.command(*registry_command(self._folder, self.address))
        with (self._folder / "log").open("wb") as log, subprocess.Popen(command, stdout=log) as process:
            try:
                wait_for("the registry listens", lambda: accepts(self._host.address, PORT))
                yield
            finally:
                end(process)

    def push(self, name: str) -> str:
        """Push a new image, remove it from the engine, and return its name with tag and digest."""
        engine, image = EngineApi(self._host.path(ENGINE_SOCKET)), f"{self.address}/{name}:v1"
        self._host.run("docker", "import", "-", image, input=layer_of("app", os.urandom(100_000))[:100_864] + BUSYBOX)
        output = engine.ask(
            "POST", f"/images/{self.address}/{name}/push?tag=v1", headers={"X-Registry-Auth": self.auth}
        )
        self._host.run("docker", "rmi", image)
        return f"{image}@{re.findall('sha256:[0-9a-f]{64}', output.decode())[-1]}"

    def downloads(self) -> Counter[str]:
        """Return how often each blob was downloaded since the registry's start."""
        return Counter(re.findall(r'"GET /v2/\S+/blobs/(\S+) HTTP/1.1" 200', (self._folder / "log").read_text()))


@pytest.fixture(scope="module", params=["classic", "containerd"])
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """The parameter is the image store of the leader. w1 has the other one."""
    with new_hosts(managers=3, workers=2) as hosts:
        use_containerd_store(hosts.host("m1" if request.param == "containerd" else "w1"))
        for host in hosts.hosts:
            file = host.path("/etc/docker/daemon.json")
            settings = json.loads(file.read_text()) if file.exists() else {}
            file.write_text(json.dumps(settings | {"insecure-registries": [f"{hosts.host('w2').address}:{PORT}"]}))
            os.kill(next(pid for pid, line in host.processes().items() if line.startswith("dockerd")), signal.SIGHUP)
        hosts.form("--image-cache", "on")
        yield hosts


def create(cluster: Cluster, name: str, image: str, auth: str, node: str = "") -> None:
    """Create a service with a task on each node, or on `node`."""
    spec = {
        "Name": name,
        "Mode": {"Global": {}},
        "TaskTemplate": {
            "ContainerSpec": {"Image": image, "Command": ["sleep", "1000"], "StopGracePeriod": 1},
            "Placement": {"Constraints": [f"node.hostname=={node}"] if node else []},
            "RestartPolicy": {"Condition": "none"},
        },
    }
    cluster.api("m1").post("/services/create", spec, headers={"X-Registry-Auth": auth} if auth else {})


def cached(cluster: Cluster, image: str) -> Any:
    images = cluster.api("m1").get("/pyswarm/images")
    return next((found for found in images if found["Labels"][ORIGIN] == image.replace(":v1", "")), None)


def outcomes(cluster: Cluster, service: str) -> dict[str, str]:
    """Return the state of each node's task, once all of them run or have ended."""
    names = {node["ID"]: name for name, node in cluster.nodes().items()}

    def states() -> dict[str, str]:
        tasks = (task for task in cluster.tasks(service) if task["Status"]["State"] in ("running", "rejected"))
        found = {names[task["NodeID"]]: task["Status"]["State"] for task in tasks}
        return found if len(found) == len(names) else {}

    return wait_for(f"the tasks of {service} run or are rejected", states)


def test_five_nodes_cause_one_download_of_each_blob(cluster: Cluster, tmp_path: Path) -> None:
    registry = Registry(cluster, tmp_path)
    with registry.running():
        image = registry.push("web")
        create(cluster, "web", image, registry.auth)
        cluster.wait_running("web", 5)
        assert list(registry.downloads().values()) == [1, 1]


def test_task_moves_while_the_registry_is_off(cluster: Cluster, tmp_path: Path) -> None:
    registry = Registry(cluster, tmp_path)
    with registry.running():
        image = registry.push("moving")
        create(cluster, "moving", image, registry.auth, "w2")
        cluster.wait_running("moving", 1)
    constraints = ("--constraint-rm", "node.hostname==w2", "--constraint-add", "node.hostname==w1")
    cluster.pyswarm("m1", "service", "update", "--detach", *constraints, "moving")
    wait_for("the task runs on w1", lambda: cluster.containers("w1", label=["com.docker.swarm.service.name=moving"]))


def test_private_image_reaches_no_service_without_credentials(cluster: Cluster, tmp_path: Path) -> None:
    registry = Registry(cluster, tmp_path)
    with registry.running():
        image = registry.push("private")
        create(cluster, "owner", image, registry.auth, "w1")
        cluster.wait_running("owner", 1)
        wait_for("three copies exist", lambda: cached(cluster, image)["Copies"] == 3)
        for name, auth in (("anonymous", ""), ("guesser", credentials("wrong", registry.address))):
            create(cluster, name, image, auth)
            assert outcomes(cluster, name) == {host.name: "rejected" for host in cluster.hosts}
    for node in ("m1", "w2"):
        assert not any("private" in name for name in engine_images(cluster.host(node)))


def test_cache_covers_running_services_once_it_is_on(cluster: Cluster, tmp_path: Path) -> None:
    registry = Registry(cluster, tmp_path)
    cluster.pyswarm("m1", "update", "--image-cache", "off")
    with registry.running():
        image = registry.push("earlier")
        create(cluster, "earlier", image, registry.auth, "w1")
        cluster.wait_running("earlier", 1)
        assert cached(cluster, image) is None
        cluster.pyswarm("m1", "update", "--image-cache", "on")
        used_by = wait_for("the image is cached", lambda: cached(cluster, image))["UsedBy"]
    assert used_by == ["service earlier"]
