"""Deployers without Docker build in a worker's engine, which is a real one without a network. Needs root."""

import asyncio
import json
import tarfile
from collections.abc import AsyncIterator, Iterator
from functools import partial
from pathlib import Path
from urllib.parse import urlencode

import pytest

from core.model.teams import TaskLimits
from pyswarm.tools.dev.image import built_from_busybox
from tests.support.commands.docker_cli import Result
from tests.support.fakes.fake_node import FakeNode
from tests.support.gateway import RunningGateway
from tests.support.servers.engine import PrivateEngine
from tests.support.servers.node_streams import streams_to
from tests.support.waiting import eventually, wait_for
from worker.engine_calls.builds import serve_build_call
from worker.engine_calls.local_engine import LocalEngine

pytestmark = [pytest.mark.lab, pytest.mark.release]
MIRROR = "127.0.0.1:5000"
REGISTRY = "{{version: 0.1, storage: {{filesystem: {{rootdirectory: {folder}}}}}, http: {{addr: '{address}'}}}}"
LIMITS = TaskLimits(nano_cpus=5 * 10**8, memory_bytes=64 << 20)
PUBLIC = {"base": "ENV PUBLIC=1", "triggers": "ONBUILD RUN true", "labelled": "LABEL com.docker.swarm.task.id=1"}


@pytest.fixture(scope="module")
def engine(tmp_path_factory: pytest.TempPathFactory) -> Iterator[PrivateEngine]:
    """An engine whose mirror of Docker Hub has the images in `PUBLIC`. Only the engine has `busybox`."""
    folder, engine = tmp_path_factory.mktemp("registry"), PrivateEngine(f"--registry-mirror=http://{MIRROR}")
    (folder / "config.yml").write_text(REGISTRY.format(folder=folder, address=MIRROR))
    registry = engine.run("docker-registry", "serve", str(folder / "config.yml"), stderr=(folder / "log").open("w"))
    try:
        for name, change in PUBLIC.items():
            publish(engine, f"{MIRROR}/library/{name}", change)
        yield engine
    finally:
        registry.kill()
        registry.wait()
        engine.close()


def publish(engine: PrivateEngine, image: str, change: str) -> None:
    query = urlencode({"fromSrc": "-", "repo": image, "tag": "latest", "changes": change})
    engine.request("POST", f"/images/create?{query}", built_from_busybox(), "x-tar")
    path, headers = f"/images/{image}/push?tag=latest", {"X-Registry-Auth": "e30="}
    wait_for("the registry has the image", lambda: b'"error"' not in engine.ask("POST", path, headers=headers))
    engine.request("DELETE", f"/images/{image}")


class Builds:
    def __init__(self, node: FakeNode, deployers: dict, folder: Path) -> None:
        self._node, self._deployers, self.folder = node, deployers, folder
        folder.mkdir()

    async def run(self, dockerfile: str, stack: str = "app", *flags: str, **build: object) -> Result:
        (self.folder / "Dockerfile").write_text(dockerfile)
        file = self.folder.with_name("compose.yml")
        file.write_text(json.dumps({"services": {"web": {"build": {"context": str(self.folder), **build}}}}))
        environment = {"DOCKER_HOST": f"unix://{self.folder}/none"}
        return await self._deployers[stack].run(
            "stack", "deploy", "-d", f"-c{file}", *flags, stack, environment=environment
        )

    async def files(self, dockerfile: str, stack: str = "app", *flags: str, **build: object) -> dict[str, str]:
        """Deploy, and return the files below /out in the service's stored image."""
        done = await self.run(dockerfile, stack, *flags, **build)
        assert done.exit == 0, done.stdout + done.stderr
        store, found = self._node.local_images.store, {}
        image = self._node.cluster.store.service_by_name(f"{stack}_web").spec.task.container.image
        for layer in json.loads(store.path(image.partition("@")[2]).read_bytes())["layers"]:
            with tarfile.open(store.path(layer["digest"])) as archive:
                files = (item for item in archive if item.isfile() and item.name.startswith("out/"))
                found |= {item.name[4:]: archive.extractfile(item).read().decode().strip() for item in files}
        return found


@pytest.fixture
async def builds(gateway: RunningGateway, node: FakeNode, engine, laptop, tmp_path: Path) -> AsyncIterator[Builds]:
    """Only the worker w1 has the engine."""
    node.build_folder = tmp_path / "builds"
    node.engine_url = f"unix://{tmp_path}/none"
    deployers, w1 = {}, await node.cluster.add_node("w1")
    for team in ("app", "other"):
        await gateway.add_team(team, allow=("build",), limits=LIMITS)
        deployers[team] = await laptop(await gateway.add_user(team, f"deployer:{team}"))
    async with streams_to(node, w1.id, {"build_call": partial(serve_build_call, LocalEngine(engine.url))}):
        yield Builds(node, deployers, tmp_path / "project")


async def test_build_has_its_files_and_arguments_the_teams_limits_and_its_own_network(builds: Builds, engine):
    for name, text in {"page": "one", "ignored": "x", ".dockerignore": "ignored\nDockerfile"}.items():
        (builds.folder / name).write_text(text)
    dockerfile = """
        FROM base AS first
        ARG WORD
        ARG TARGETARCH
        COPY . /out/
        RUN echo $WORD $TARGETARCH $PUBLIC > /out/args && ls /sys/class/net > /out/links && cd /sys/fs/cgroup && \\
            (cat memory.max cpu.max || cat memory/memory.limit_in_bytes cpu/cpu.cfs_quota_us) > /out/limits
        FROM scratch AS second
        COPY --from=first /out /out
        FROM scratch
    """
    files = await builds.files(dockerfile, args={"WORD": "hello"}, target="second")
    assert files.pop("limits").split()[:2] == [str(64 << 20), "50000"]
    assert "docker0" not in files.pop("links")
    assert files == {"page": "one", "args": "hello amd64 1"}


async def test_step_beyond_the_memory_limit_is_killed(builds: Builds):
    done = await builds.run("FROM base\nRUN dd if=/dev/zero of=/dev/null bs=200M count=1")
    assert "pyswarm team update app --default-memory" in done.stderr


@pytest.mark.parametrize(
    ("dockerfile", "reason"),
    [
        ("FROM busybox", "cannot pull busybox:latest"),
        ("FROM scratch\nCOPY --from=busybox /bin /out", "cannot pull busybox:latest"),
        ("FROM triggers", "ONBUILD"),
        ("FROM labelled", "the label com.docker.swarm.task.id"),
        ("FROM base\nLABEL build.pyswarm.team=other", "lacks its team's label"),
        ("FROM base\nRUN yes", "the build prints over"),
    ],
)
async def test_refusals_that_need_the_engine(builds: Builds, engine: PrivateEngine, dockerfile: str, reason: str):
    done = await builds.run(dockerfile, "app", "--quiet")
    assert (done.exit, reason in done.stderr) == (1, True), done.stderr
    await eventually("the build's container is gone", lambda: not engine.request("GET", "/containers/json?all=1"))


async def test_cache_serves_only_its_own_team(builds: Builds):
    dockerfile = "FROM base AS first\nRUN mkdir /out && cat /proc/sys/kernel/random/uuid > /out/id\n"
    dockerfile += "FROM scratch\nCOPY --from=first /out /out"
    first = await builds.files(dockerfile)
    assert await builds.files(dockerfile, "app", "--build") == first
    assert await builds.files(dockerfile, "other") != first


async def test_loss_of_the_exception_ends_a_build(builds: Builds, engine: PrivateEngine, pyswarm):
    building = asyncio.create_task(builds.run("FROM base\nRUN sleep 600"))
    await eventually("the step runs", lambda: engine.request("GET", "/containers/json"))
    await pyswarm("team", "update", "app", "--allow-rm", "build")
    assert (await building).exit == 1
    await eventually("the step has ended", lambda: not engine.request("GET", "/containers/json"))


async def test_build_removes_old_stages_of_its_own_team_only(builds: Builds, engine: PrivateEngine, monkeypatch):
    def unnamed() -> set[str]:
        return {image["Id"] for image in engine.request("GET", '/images/json?filters={"dangling":["true"]}')}

    dockerfile = "FROM base\nRUN echo old > /file\nFROM scratch\nCOPY --from=0 /file /"
    await builds.files("FROM base\nENV FIRST=1")  # takes the name from the image of an earlier test's team
    await builds.files(dockerfile, "other")
    of_others = unnamed()
    await builds.files(dockerfile)
    stages = unnamed() - of_others
    assert stages
    monkeypatch.setattr("worker.engine_calls.builds._CACHE_TIME", "0s")
    await builds.files("FROM base")
    assert not stages & unnamed()
    assert unnamed() >= of_others
