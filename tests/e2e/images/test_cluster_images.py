"""Engines pull the cluster's images from their nodes."""

import json
import subprocess
from pathlib import Path

import pytest

from core.docker.images import engine_name
from pyswarm.tools.dev.init import ENGINE_SOCKET
from tests.support.lab.cluster import Cluster, end
from tests.support.lab.stored_images import blob_file, engine_images, layer_of, push, run_service, runnable
from tests.support.servers.engine_api import EngineApi
from tests.support.servers.registry import ADDRESS, credentials, push_busybox, registry_command
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab

ON_W1 = ("--detach", "--constraint", "node.hostname==w1")


def images_on_w1(cluster: Cluster) -> set[str]:
    """Return the engine's images without the router's, which stays if an earlier test of the cluster had a route."""
    return {name for name in engine_images(cluster.host("w1")) if "/pyswarm/router:" not in name}


def remove_all(cluster: Cluster, service: str) -> None:
    cluster.pyswarm("m1", "service", "rm", service)
    wait_for("the container is removed", lambda: not cluster.containers("w1", all=True))
    cluster.api("m1").post("/pyswarm/images/prune", {"MinAge": 0, "Keep": 0})
    wait_for("the engine's copy is removed", lambda: not images_on_w1(cluster))


def test_only_the_node_of_a_task_fetches_its_image(cluster: Cluster) -> None:
    layer = layer_of("app", b"version 1")
    image = push(cluster, "shop/web", runnable(layer))
    run_service(cluster, "web", image, *ON_W1)
    cluster.wait_running("web", 1)
    assert images_on_w1(cluster) == {engine_name(image)}
    assert not blob_file(cluster.host("w2"), layer).exists()
    remove_all(cluster, "web")
    wait_for("the holder deletes the blob", lambda: not blob_file(cluster.host("m1"), layer).exists())


def test_cache_brings_an_image_from_a_registry_that_only_the_leader_reaches(cluster: Cluster, tmp_path: Path) -> None:
    leader = cluster.host(cluster.leader())
    cluster.pyswarm("m1", "update", "--image-cache", "on")
    assert "Image Cache: on" in cluster.pyswarm("m1", "info")
    with subprocess.Popen(leader.command(*registry_command(tmp_path, ADDRESS)), stdout=subprocess.DEVNULL) as registry:
        try:
            name, headers = push_busybox(EngineApi(leader.path(ENGINE_SOCKET))), {"X-Registry-Auth": credentials()}
            found = EngineApi(leader.path(ENGINE_SOCKET)).ask("GET", f"/distribution/{name}/json", headers=headers)
            image = f"{name}@{json.loads(found)['Descriptor']['digest']}"
            task = {
                "ContainerSpec": {"Image": image, "Command": ["sleep", "1000"], "StopGracePeriod": 1},
                "Placement": {"Constraints": ["node.hostname==w1"]},
            }
            cluster.api("m1").post("/services/create", {"Name": "web", "TaskTemplate": task}, headers=headers)
            cluster.wait_running("web", 1)
        finally:
            end(registry)
    remove_all(cluster, "web")
    cluster.pyswarm("m1", "update", "--image-cache", "off")
