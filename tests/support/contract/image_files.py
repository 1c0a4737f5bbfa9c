"""The contract's cases for volumes at a folder in which the image has files."""

import io
import tarfile
import time
from dataclasses import replace
from pathlib import Path

from core.model import HiddenFiles, Meta, Mount, MountType, Task, TaskState, VolumeOptions
from core.settings.volumes import FROM_IMAGE
from pyswarm.tools.dev.image import built_from_busybox
from tests.support.contract.cases import case, container_of
from tests.support.servers.engine_node import SLEEP, Node, make_task
from worker.executor.user_ids import user_id_of


def images() -> list[tuple[str, bytes]]:
    """Return the names and root file systems of two versions of a site."""
    return [(f"example.test/site:{version}", _root(version)) for version in (1, 2)]


def _root(version: int) -> bytes:
    files = {
        "www/index.html": f"v{version}",
        f"www/js/app.{version}.js": "script",
        "declared/index.html": f"v{version}",
        "data/seed": "unchanged",
        "etc/passwd": "root:x:0:0::/root:/bin/sh\napp:x:472:0::/:/bin/sh\n",
    }
    root = io.BytesIO()
    with (
        tarfile.open(fileobj=io.BytesIO(built_from_busybox())) as base,
        tarfile.open(fileobj=root, mode="w") as archive,
    ):
        for member in base:
            if member.name not in files:  # an image's layer may have each path only once
                archive.addfile(member, base.extractfile(member) if member.isreg() else None)
        for name, text in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(text)
            entry.uid = 1000
            archive.addfile(entry, io.BytesIO(text.encode()))
    return root.getvalue()


def site(version: int, volume: str, setting: str = "", targets: tuple[str, ...] = ("www",)) -> Task:
    """Return a task that mounts the volume `VOLUME-TARGET` at each target."""
    options = VolumeOptions(labels={FROM_IMAGE: setting} if setting else {})
    mounts = tuple(Mount(MountType.VOLUME, f"{volume}-{name}", f"/{name}", volume=options) for name in targets)
    task = make_task(*SLEEP, image=f"example.test/site:{version}", mounts=mounts)
    return replace(task, meta=Meta(created_at=time.time_ns()))


async def data_of(node: Node, volume: str) -> Path:
    return (await node.backend.volumes.folder()).path / volume / "_data"


async def stop(node: Node, task: Task) -> None:
    node.want(task, TaskState.SHUTDOWN)
    await node.until(task, TaskState.SHUTDOWN)


@case
async def volume_without_the_label_reports_only_files_that_the_image_has_changed(node: Node) -> None:
    targets = ("www", "data", "uploads")
    assert (await node.run(site(1, "stale", targets=targets))).container.hidden_files == ()
    for name in ("data", "uploads"):
        (await data_of(node, f"stale-{name}") / "seed").write_text("written by the program")
    for _ in range(2):
        status = await node.run(site(2, "stale", targets=targets))
        assert status.container.hidden_files == (HiddenFiles("stale-www", "/www", 2, "index.html"),)
    assert (await data_of(node, "stale-www") / "index.html").read_text() == "v1"
    assert (await node.run(site(1, "stale", targets=targets))).container.hidden_files == ()


@case
async def volume_with_the_label_gets_the_files_of_each_image(node: Node) -> None:
    targets = ("www", "declared", "uploads")
    old = site(1, "added", "add", targets)
    await container_of(node, old)
    data = await data_of(node, "added-www")
    (await data_of(node, "added-uploads") / "photo").write_text("kept")
    await container_of(node, site(2, "added", "add", targets))
    await stop(node, old)
    assert (data / "index.html").read_text() == "v2"
    assert (await data_of(node, "added-declared") / "index.html").read_text() == "v2"
    assert sorted(path.name for path in (data / "js").iterdir()) == ["app.1.js", "app.2.js"]
    assert (data / "js/app.2.js").stat().st_uid == 1000
    await container_of(node, site(1, "added", "add", targets))
    assert (data / "index.html").read_text() == "v1"
    assert (data / "js/app.2.js").exists()


@case
async def end_of_the_last_new_task_brings_back_the_files_of_the_old_one(node: Node) -> None:
    await container_of(node, site(1, "reverted", "add"))
    page = await data_of(node, "reverted-www") / "index.html"
    first = site(2, "reverted", "add")
    second = site(2, "reverted", "add")
    await container_of(node, first)
    await container_of(node, second)
    await stop(node, first)
    assert page.read_text() == "v2"
    await stop(node, second)
    assert page.read_text() == "v1"


@case
async def task_fails_if_its_files_cannot_be_added(node: Node) -> None:
    await container_of(node, site(1, "blocked", "add"))
    (await data_of(node, "blocked-www") / "js/app.2.js/folder").mkdir(parents=True)
    status = await node.run(site(2, "blocked", "add"))
    assert status.state is TaskState.FAILED
    assert status.err.startswith("cannot add the image's files to volume blocked-www: js/app.2.js: ")


@case
async def name_of_a_user_is_looked_up_in_the_image(node: Node) -> None:
    task = make_task(*SLEEP, image="example.test/site:1", user="app")
    await node.run(task)
    containers = node.backend.containers
    assert await user_id_of(containers, await containers.find(task.id)) == 472
