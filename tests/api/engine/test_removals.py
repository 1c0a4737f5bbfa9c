"""The docker command removes the same objects through pyswarm's socket as through the engine's socket.

Needs root and a Docker Engine. To test another engine, set PYSWARM_TEST_ENGINE to a folder with its unpacked packages.
"""

import json
import re
from typing import Any

import pytest

from tests.support.commands.docker_cli import DockerCli, Result
from tests.support.servers.engine import PrivateEngine, engine
from worker.engine_calls.compatibility import number

__all__ = ["engine"]

ALL = {
    "containers": ["/running", "/stopped"],
    "volumes": ["ID", "ID", "ID", "labelled", "unused", "used"],
    "images": ["busybox:latest", "spare:latest"],
    "networks": ["bridge", "host", "mine", "none"],
}
"""The objects before each removal. `ID` stands for the name of an anonymous volume."""
NAMED = {"labelled", "unused"}
REMOVALS = {
    "container prune": set(),
    "volume prune": set(),
    "volume prune --all": NAMED,
    "volume prune --filter label=old": set(),
    "image prune": set(),
    "image prune --all": set(),
    "network prune": set(),
    "builder prune": set(),
    "system prune": set(),
    "system prune --all": set(),
    "system prune --volumes": set(),
    "system prune --all --volumes": set(),
    "rm stopped": set(),
    "rm --volumes stopped": set(),
    "rm --force --volumes running": set(),
    "volume rm unused": {"unused"},
    "volume rm used": set(),
    "rmi spare": set(),
    "rmi --force busybox": set(),
}
"""Maps commands to the unused named volumes that they may remove."""
ANONYMOUS_VOLUMES_ONLY = ("volume prune", "volume prune --filter label=old", "system prune --volumes")
ANONYMOUS_VOLUMES_ONLY += ("system prune --all --volumes",)
"""With these commands, engines before API 1.42 would also remove named volumes. So with such an engine,
pyswarm removes no volumes."""


@pytest.fixture
def direct(engine, tmp_path) -> DockerCli:
    return DockerCli(engine.socket, tmp_path)


def fill(engine: PrivateEngine) -> None:
    """Create the missing objects of ALL. If other objects remain, remove everything and create ALL again."""
    if remaining(engine) == ALL:
        return
    create_missing(engine)
    if remaining(engine) != ALL:
        for container in engine.containers():
            engine.request("DELETE", f"/containers/{container['Id']}?force=true&v=true")
        engine.request("POST", "/networks/prune")
        for image in engine.request("GET", "/images/json"):
            engine.request("DELETE", f"/images/{image['Id']}?force=true")
        create_missing(engine)
    assert remaining(engine) == ALL


def create_missing(engine: PrivateEngine) -> None:
    left = remaining(engine)
    for image in ("spare", "busybox"):
        if f"{image}:latest" not in left["images"]:
            engine.import_image(image)
    if "mine" not in left["networks"]:
        create(engine, "networks", Name="mine")
    for volume in engine.request("GET", "/volumes?filters=" + json.dumps({"dangling": ["true"]}))["Volumes"] or ():
        engine.request("DELETE", f"/volumes/{volume['Name']}")
    create(engine, "volumes", Name="unused")
    create(engine, "volumes", Name="labelled", Labels={"old": ""})
    create(engine, "volumes")
    for name in ("running", "stopped"):
        if f"/{name}" not in left["containers"]:
            volumes: dict[str, Any] = {"Volumes": {"/anonymous": {}}, "HostConfig": {"Binds": ["used:/data"]}}
            create(engine, "containers", f"?name={name}", Image="busybox", Cmd=["sleep", "1000"], **volumes)
    engine.request("POST", "/containers/running/start")


def create(engine: PrivateEngine, noun: str, query: str = "", **body: Any) -> None:
    engine.request("POST", f"/{noun}/create{query}", json.dumps(body).encode())


def remaining(engine: PrivateEngine) -> dict[str, list[str]]:
    volumes = [volume["Name"] for volume in engine.request("GET", "/volumes")["Volumes"] or ()]
    return {
        "containers": sorted(name for container in engine.containers() for name in container["Names"]),
        "volumes": sorted(without_ids(name) for name in volumes),
        "images": sorted(tag for image in engine.request("GET", "/images/json") for tag in image["RepoTags"] or ["-"]),
        "networks": sorted(network["Name"] for network in engine.request("GET", "/networks")),
    }


def without_ids(text: str) -> str:
    return re.sub(r"\b[0-9a-f]{12,64}\b", "ID", text)


def comparable(result: Result) -> tuple[int, list[str], str]:
    """The order of the output's lines varies, so sort them."""
    return result.exit, sorted(without_ids(result.stdout).splitlines()), without_ids(result.stderr)


@pytest.mark.parametrize(("command", "named"), REMOVALS.items(), ids=REMOVALS)
async def test_command_removes_the_same_objects_through_both_sockets(docker, direct, engine, command, named):
    fill(engine)
    result = await docker.run(*command.split(), stdin="y\n")
    left = remaining(engine)
    assert NAMED - named <= set(left["volumes"])
    if command in ANONYMOUS_VOLUMES_ONLY and number(engine.request("GET", "/version")["ApiVersion"]) < (1, 42):
        assert "no volume was removed" in result.stderr
        assert left["volumes"] == ALL["volumes"]
    else:
        fill(engine)
        assert comparable(await direct.run(*command.split(), stdin="y\n")) == comparable(result)
        assert remaining(engine) == left


async def test_named_volumes_are_pruned_only_with_the_all_flag(docker, direct, engine):
    """With an old engine's API version, the docker command refuses the flag --all. So the test sets version 1.46."""
    fill(engine)
    docker.environment["DOCKER_API_VERSION"] = "1.46"
    await docker.run("volume", "prune", "--force")
    assert set(remaining(engine)["volumes"]) >= NAMED
    await docker("volume", "prune", "--all", "--force")
    assert remaining(engine)["volumes"] == ["ID", "ID", "used"], "volumes in use remain"
