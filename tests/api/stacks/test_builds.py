"""`stack deploy` builds with a real engine, and stores the images in a cluster in memory. Needs root."""

import asyncio
import base64
import json
import os
import random
import re
import tarfile
from dataclasses import replace
from pathlib import Path

import pytest

from core.docker.images import is_cluster_image
from core.model import Image, Platform
from tests.support.commands.pyswarm_cli import COMMAND, PyswarmCli
from tests.support.fakes.fake_node import FakeNode
from tests.support.memory.memory_cluster import MemoryCluster
from tests.support.servers.engine import engine
from tests.support.servers.registry import ADDRESS, PASSWORD, USER, registry
from tests.support.waiting import eventually

__all__ = ["engine"]

pytestmark = [pytest.mark.lab, pytest.mark.release, pytest.mark.usefixtures("cluster")]
COPY = "FROM scratch\nCOPY page /page\n"


class Project:
    """A folder with the stack `shop`. The client has no engine, unless a test passes `DOCKER_HOST`."""

    def __init__(self, folder: Path, pyswarm: PyswarmCli, node: FakeNode, cluster: MemoryCluster) -> None:
        self.folder = folder
        self._pyswarm = pyswarm
        self._node = node
        self._cluster = cluster
        folder.mkdir()
        self.write({"Dockerfile": COPY, "page": "one", ".dockerignore": "compose.yml\n"})
        self.describe(web={"build": "."})

    def write(self, files: dict[str, str]) -> None:
        for name, text in files.items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_text(text)

    def describe(self, secrets=None, **services) -> None:
        self.write({"compose.yml": json.dumps({"services": services, "secrets": secrets or {}})})

    def arguments(self, command: str, *flags: str) -> list[str]:
        return ["stack", command, "--detach", "-c", str(self.folder / "compose.yml"), *flags, "shop"]

    async def run(self, command: str, *flags: str, **environment: str):
        no_engine = {"DOCKER_HOST": f"unix://{self.folder}/no-engine.sock"}
        return await self._pyswarm.run(*self.arguments(command, *flags), environment=no_engine | environment)

    async def deploy(self, *flags: str, **environment: str) -> str:
        result = await self.run("deploy", *flags, **environment)
        assert result.exit == 0, result.stdout + result.stderr
        return result.stdout + result.stderr

    def images(self) -> dict[str, str]:
        return {service.spec.name: service.spec.task.container.image for service in self._cluster.services.values()}

    def files(self, service: str) -> dict[str, bytes]:
        """Return the files in the layers of the service's stored image."""
        store, found = self._node.local_images.store, {}
        manifest = json.loads(store.path(self.images()[service].partition("@")[2]).read_bytes())
        for layer in manifest["layers"]:
            with tarfile.open(store.path(layer["digest"])) as archive:
                found |= {item.name: archive.extractfile(item).read() for item in archive if item.isfile()}
        return found


@pytest.fixture
def project(tmp_path, pyswarm, node, cluster) -> Project:
    node.build_folder = tmp_path / "builds"
    node.engine = {**node.engine, "Architecture": "x86_64"}
    return Project(tmp_path / "project", pyswarm, node, cluster)


async def test_unchanged_files_are_built_once_for_all_machines_and_a_change_is_planned(project, engine, pyswarm):
    assert "Building shop_web with this machine's Docker Engine" in await project.deploy(DOCKER_HOST=engine.url)
    first = project.images()
    assert first["shop_web"].startswith("pyswarm.invalid/shop/web@sha256:")
    engine.request("POST", "/build/prune?all=1")
    project.folder = project.folder.rename(project.folder.with_name("clone"))
    os.utime(project.folder / "page", (1, 1))
    assert "The build for shop_web is up to date" in await project.deploy()
    assert project.images() == first

    project.write({"page": "two"})
    plan = await project.run("plan")
    assert (plan.exit, project.images()) == (2, first)
    assert plan.stdout.startswith(f"+ build for shop_web: {project.folder};")
    assert "Building shop_web on vm" in await project.deploy()
    second = project.images()
    assert project.files("shop_web") == {"page": b"two"}
    assert "Building shop_web" in await project.deploy("--build")
    assert project.images() == second, "a build from the cache gives the same image"
    await pyswarm("stack", "rollback", "--detach", "shop")
    assert project.images() == first


async def test_image_of_another_stack_with_the_same_labels_is_not_reused(project, pyswarm, cluster):
    await project.deploy()
    await pyswarm("stack", "rm", "shop")
    (image,) = cluster.store.all(Image)
    await cluster.write(lambda tx: tx.update(replace(image, spec=replace(image.spec, name="shopping/web"))))
    assert "Building shop_web" in await project.deploy()


async def test_auto_says_why_it_skips_an_installed_docker(project):
    output = await project.deploy()
    assert re.search(r"A node builds instead of this machine's Docker: .*no-engine\.sock", output)


async def test_safe_deployment_shows_only_the_steps_unless_the_build_fails(project):
    project.write({"Dockerfile": "FROM busybox\nCOPY page /\nRUN cat page && grep -q good page\n", "page": "good 1"})
    output = await project.deploy("--release-policy=safe")
    assert "build: [3/3] RUN cat page" in output
    assert "good 1" not in output
    project.write({"page": "good 2"})
    assert "good 2" in await project.deploy("--release-policy=safe", BUILDKIT_PROGRESS="plain")
    project.write({"page": "broken"})
    assert "broken" in (await project.run("deploy", "--release-policy=safe")).stdout


async def test_failed_build_changes_no_service(project, cluster):
    await project.deploy()
    before = cluster.services
    project.write({"page": "two"})
    project.describe(web={"build": "."}, worker={"build": {"dockerfile_inline": "FROM scratch\nCOPY absent /"}})
    result = await project.run("deploy", "--quiet")
    assert result.exit == 1
    assert result.stderr.startswith("the build for shop_worker failed: ")
    assert "absent" in result.stderr
    assert cluster.services == before


async def test_keys_of_the_build_take_effect_on_a_node_and_secrets_stay_hidden(project, node, pyswarm, caplog):
    dockerfile = """
        FROM --platform=$BUILDPLATFORM busybox AS tools
        ARG WORD
        RUN --mount=type=secret,id=token --mount=type=secret,id=key (cat /run/secrets/*; env | grep WORD) > /out
        FROM scratch AS wanted
        COPY --from=tools /out /out
        COPY . /src
        FROM scratch
    """
    project.write({"app/Own": dockerfile, "app/Own.dockerignore": "Own*\n*.log", "app/a.log": "", "app/b": "b"})
    project.write({"app/.dockerignore": "b", "key": "file-secret "})
    build = {"context": "app", "dockerfile": "Own", "target": "wanted", "args": ["WORD"], "network": "none"}
    secrets = {"key": {"file": "key"}, "api": {"environment": "TOKEN"}}
    project.describe(secrets, web={"build": build | {"secrets": ["key", {"source": "api", "target": "token"}]}})
    output = await project.deploy(TOKEN="env-secret ", WORD="a b")
    expected = {"out": b"file-secret env-secret WORD=a b\n", "src/b": b"b", "src/.dockerignore": b"b"}
    assert project.files("shop_web") == expected
    kept = b"".join(path.read_bytes() for path in node.build_folder.rglob("*") if path.is_file())
    assert "-secret" not in output + caplog.text + kept.decode()
    assert (await pyswarm("secret", "ls", "--quiet")).stdout == ""


async def test_services_share_builds_and_build_on_each_other(project):
    project.write({"tool/Dockerfile": "ARG BASE\nFROM $BASE\nCOPY Dockerfile /tool\n"})
    project.describe(
        tool={"build": {"context": "tool", "args": {"BASE": "app"}}},
        web={"build": ".", "image": "app", "pull_policy": "build"},
        twin={"build": "."},
        worker={"image": "app:latest"},
    )
    output = await project.deploy()
    assert [line.split(" on ")[0] for line in output.splitlines() if line.startswith("Building")] == [
        "Building shop_web, shop_twin, shop_worker",
        "Building shop_tool",
    ]
    assert len({project.images()[f"shop_{name}"].partition("@")[2] for name in ("web", "twin", "worker")}) == 1
    assert project.files("shop_tool").keys() == {"page", "tool"}


async def test_several_platforms_give_an_index_and_other_nodes_a_warning(project, cluster, node):
    pi = await cluster.add_node("pi")
    platform = Platform(architecture="aarch64", os="linux")
    await cluster.write(lambda tx: tx.update(replace(pi, description=replace(pi.description, platform=platform))))
    assert "nodes with arm64 cannot run an image that is built for amd64" in await project.deploy()
    project.describe(web={"build": {"platforms": ["linux/arm64", "linux/amd64"]}})
    assert "WARNING" not in await project.deploy()
    stored = node.view().named(Image, project.images()["shop_web"])
    assert {platform.architecture for platform in stored.spec.platforms} == {"amd64", "arm64"}


async def test_end_of_the_client_ends_its_build(project, socket_path, node):
    project.write({"Dockerfile": "FROM busybox\nRUN echo started; sleep 600\n"})
    command = (*COMMAND, "-H", f"unix://{socket_path}", *project.arguments("deploy", "--builder=node"))
    client = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
    await client.stdout.readuntil(b" started\n")
    client.kill()
    await client.wait()
    await eventually("the build's folder is removed", lambda: not (node.build_folder / "work").exists())


async def test_only_new_layers_are_sent(project, engine):
    project.write({"Dockerfile": f"{COPY}COPY last /\n", "page": random.randbytes(400_000).hex(), "last": "1"})
    await project.deploy(DOCKER_HOST=engine.url)
    project.write({"last": "2"})
    assert re.search(r"image: sent \d(\.\d+)?KiB of 78\d", await project.deploy(DOCKER_HOST=engine.url))
    assert project.files("shop_web") == {"page": (project.folder / "page").read_bytes(), "last": b"2"}


async def test_image_is_built_only_if_its_registry_says_that_it_lacks_it(project, engine, tmp_path):
    auths = {ADDRESS: {"auth": base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()}}
    project.write({"docker/config.json": json.dumps({"auths": auths})})
    with registry(engine, tmp_path) as image:
        services = {"found": image, "tag": f"{image}0", "name": f"{ADDRESS}/absent"}
        services = {key: {"image": name, "build": "."} for key, name in services.items()}
        project.describe(**services)
        await project.deploy("--with-registry-auth", DOCKER_CONFIG=str(project.folder / "docker"))
        first = project.images()
        assert [name for name in sorted(first) if is_cluster_image(first[name])] == ["shop_name", "shop_tag"]
        project.describe(**services, denied={"image": image, "build": "."})
        assert "To pull it, use --with-registry-auth" in await project.deploy()
    second = project.images()
    assert first.items() < second.items()
    assert is_cluster_image(second["shop_denied"])
    project.describe(**services, new={"image": image, "build": "."})
    assert f"Service shop_new pulls {image}. To build it instead, use --build." in await project.deploy()
    assert project.images() == second | {"shop_new": image}, "a registry that is down changes nothing"


async def test_without_a_registry_a_failed_pull_names_the_flag_and_a_removed_service_is_built_again(project, pyswarm):
    image = f"{ADDRESS}/web:1"
    project.describe(web={"image": image, "build": ".", "deploy": {"update_config": {"monitor": "1h"}}})
    for flags in ((), ("--rollback-on-failure",)):
        arguments = [item for item in project.arguments("deploy", "--timeout=1s", *flags) if item != "--detach"]
        failed = await pyswarm.run(*arguments)
        assert failed.exit == 1
        assert failed.stderr.endswith(f"\nService shop_web pulls {image}. To build it instead, use --build.\n")
    await project.deploy("--build")
    built = project.images()
    await pyswarm("stack", "rm", "--detach", "shop")
    assert "The build for shop_web is up to date" in await project.deploy()
    assert project.images() == built


async def test_image_is_built_if_the_registry_must_not_be_asked(project):
    image = f"{ADDRESS}/web:1"
    project.describe(
        web={"image": image, "build": "."}, pulled={"image": f"{image}0", "build": ".", "pull_policy": "always"}
    )
    await project.deploy("--resolve-image=never")
    assert is_cluster_image(project.images()["shop_web"])
    assert project.images()["shop_pulled"] == f"{image}0"


async def test_pushed_image_is_listed_and_removed(project, pyswarm, engine):
    environment = {"DOCKER_HOST": engine.url}
    first = await pyswarm.run("image", "push", "busybox", environment=environment)
    assert "image: sent" in first.stdout, first.stderr
    other = await pyswarm.run("image", "push", "busybox", "team/tools:2", environment=environment)
    assert other.stdout.startswith("image: reading it"), "the labels of another stack's image are not trusted"
    second = await pyswarm.run("image", "push", "busybox", "team/tools:2", environment=environment)
    assert second.stdout.startswith("Stored pyswarm.invalid/team/tools:2@sha256:"), "a known image is not read again"
    missing = await pyswarm.run("image", "push", "absent", environment=environment)
    assert (missing.exit, "No such image" in missing.stderr) == (1, True)
    listed = await pyswarm("image", "ls", "--format", "{{.Name}} {{.Tags}} {{.Copies}}")
    assert listed.stdout == "pyswarm.invalid/busybox latest 1/1\npyswarm.invalid/team/tools 2 1/1\n"
    assert " - vm: complete\n" in (await pyswarm("image", "inspect", "--pretty", "team/tools:2")).stdout
    await pyswarm("image", "rm", "team/tools:2")
    reference = (await pyswarm("image", "ls", "--quiet")).stdout
    prune = ("image", "prune", "--keep=0", "--min-age=0s")
    assert (await pyswarm(*prune, stdin="n\n")).stdout.endswith("[y/N] ")
    assert f"Would delete:\n{reference}" in (await pyswarm(*prune, "--dry-run")).stdout
    pruned = await pyswarm(*prune, "--force")
    assert f"Deleted Images:\n{reference}" in pruned.stdout
    assert "stay for an hour" in pruned.stderr
