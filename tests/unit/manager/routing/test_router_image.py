"""The leader makes the router's image from its host's HAProxy."""

import asyncio
import io
import json
import os
import shutil
import tarfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from core.errors import FailedPrecondition
from core.model import Availability, Image, NodeState, Platform, RouterSpec, Silence
from manager.images.usage import last_copies_on
from manager.routing import image_maker
from manager.routing.haproxy_files import find_haproxy, image_blobs
from manager.routing.image import Build, build_of, default_image, is_upgrade, needs_architecture_of
from manager.routing.image_maker import RouterImageMaker
from manager.routing.router_keeper import problem_of
from manager.routing.settings import change_router, router_of, router_service
from pyswarm.daemon.node_api import InitRequest
from tests.support.fakes.fake_node import FakeNode
from tests.support.memory.memory_cluster import MemoryCluster
from tests.support.memory.router_cluster import RouterCluster, routed
from tests.support.waiting import eventually
from worker.images.downloads import Downloads
from worker.images.store import BlobStore


def install(folder: Path, version: str, changed_at: int = 1000) -> None:
    """Write a program that only prints its version."""
    program = folder / "haproxy.new"
    program.write_text(f"#!/bin/sh\necho 'HAProxy version {version} 2026/01/01 - https://haproxy.org/'\n")
    program.chmod(0o700)
    os.utime(program, (changed_at, changed_at))
    program.rename(folder / "haproxy")


@pytest.mark.programs("haproxy")
def test_image_is_reproducible_and_has_only_public_files(tmp_path: Path) -> None:
    installed = find_haproxy()
    shutil.copy(installed.program, tmp_path)
    (tmp_path / "haproxy").chmod(0o700)
    layer, config, manifest = image_blobs(installed)
    assert image_blobs(find_haproxy(str(tmp_path)))[-1] == manifest
    with tarfile.open(fileobj=io.BytesIO(layer)) as archive:
        entries = archive.getmembers()
    assert {(entry.mode, entry.uid, entry.mtime) for entry in entries} == {(0o755, 0, 0)}
    assert {"haproxy", "libc.so.6", "libgcc_s.so.1"} <= {Path(entry.name).name for entry in entries}
    assert json.loads(config)["architecture"] == installed.build.architecture


@pytest.mark.parametrize(
    ("version", "error"),
    [("", "lacks it: run `sudo apt install haproxy`"), ("2.4.24", "2.6 or later"), ("unknown", "cannot use")],
)
def test_unusable_haproxy_is_refused_with_the_fix(tmp_path: Path, version: str, error: str) -> None:
    if version:
        install(tmp_path, version)
    with pytest.raises(FailedPrecondition, match=f"{error}.*router update --image"):
        find_haproxy(str(tmp_path))


@pytest.mark.parametrize(
    ("build", "replaces"),
    [
        (Build("amd64", "2.6.12-1+deb12u1", 100), False),
        (Build("amd64", "2.6.12-1+deb12u1", 101), True),
        (Build("amd64", "2.6.9", 200), False),
        (Build("amd64", "2.10.0", 50), True),
        (Build("arm64", "3.0.11", 200), False),
    ],
)
def test_only_a_newer_build_replaces_the_image(build: Build, replaces: bool) -> None:
    cluster = RouterCluster(1, has_image=False)
    cluster.make_image("2.6.12-1+deb12u1", changed_at=100)
    assert is_upgrade(cluster.store, build) is replaces


def test_image_does_not_keep_its_only_holder_in_the_cluster() -> None:
    cluster = RouterCluster(1).with_route()
    assert last_copies_on(cluster.store, "node-0") == []


ARM = Platform("aarch64", "linux")


def mixed_cluster() -> RouterCluster:
    """Return a cluster with an image for amd64, in which only node-0 has this architecture."""
    cluster = RouterCluster(3).with_route()
    for node_id in ("node-1", "node-2"):
        cluster.change_node(node_id, description=replace(cluster.node(node_id).description, platform=ARM))
    return cluster


@pytest.mark.parametrize(
    ("availability", "replaces"),
    [(Availability.ACTIVE, False), (Availability.PAUSE, False), (Availability.DRAIN, True)],
)
def test_image_changes_its_architecture_only_if_no_node_can_run_it(availability: Availability, replaces: bool) -> None:
    cluster = mixed_cluster()
    cluster.change_node("node-0", spec=replace(cluster.node("node-0").spec, availability=availability))
    assert needs_architecture_of(cluster.store, "node-1") is replaces
    assert not needs_architecture_of(cluster.store, "node-0")


@pytest.mark.parametrize(("silence", "replaces"), [(Silence.SHORT, False), (Silence.LONG, True)])
def test_image_keeps_its_architecture_during_the_grace_period(silence: Silence, replaces: bool) -> None:
    cluster = mixed_cluster()
    status = replace(cluster.node("node-0").status, state=NodeState.DOWN, silence=silence, down_since=cluster.now)
    cluster.change_node("node-0", status=status)
    assert needs_architecture_of(cluster.store, "node-1") is replaces


@asynccontextmanager
async def leading(folder: Path) -> AsyncIterator[tuple[MemoryCluster, RouterImageMaker]]:
    """Yield a cluster whose leader looks for HAProxy in `folder`."""
    await (daemon := FakeNode()).init(InitRequest())
    cluster = daemon.cluster
    (node,) = cluster.nodes.values()
    blobs = Downloads(node.id, None, None, BlobStore(folder / "blobs"))
    maker = RouterImageMaker(cluster.store, cluster.replicator, cluster.clock, blobs, lambda: find_haproxy(str(folder)))
    running = asyncio.create_task(maker.run())
    try:
        yield cluster, maker
    finally:
        running.cancel()


def running_version(cluster: MemoryCluster) -> str:
    service = router_service(cluster.store)
    image = service and cluster.store.named(Image, service.spec.task.container.image)
    return build_of(image).version if image else ""


async def test_image_is_made_for_a_route_and_again_after_a_loss(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(image_maker, "RETRY_DELAY", 0.01)
    async with leading(tmp_path) as (cluster, _):
        await cluster.control.create_service(routed("web"), b"web")
        await eventually("the error", lambda: "apt install haproxy" in problem_of(cluster.store))
        install(tmp_path, "3.0.1")
        await eventually("the router", lambda: running_version(cluster) == "3.0.1")
        assert router_of(cluster.store).image_error == ""
        install(tmp_path, "2.6.1")
        await cluster.write(lambda tx: tx.change(default_image(tx), holders=()))
        await eventually("another image", lambda: running_version(cluster) == "2.6.1")


async def test_leader_makes_an_image_for_its_architecture_after_a_move_to_it(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(image_maker, "RETRY_DELAY", 0.01)
    install(tmp_path, "3.0.1")
    async with leading(tmp_path) as (cluster, _):
        await cluster.control.create_service(routed("web"), b"web")
        await eventually("the router", lambda: running_version(cluster) == "3.0.1")
        await asyncio.sleep(0.1)  # the maker now waits for a change
        install(tmp_path, "2.6.1")
        monkeypatch.setattr(os, "uname", partial(os.uname_result, (*os.uname()[:-1], ARM.architecture)))
        (node,) = cluster.store.nodes()
        description = replace(node.description, platform=ARM)
        await cluster.write(lambda tx: tx.change(tx.node(node.id), description=description))
        await eventually("another image", lambda: running_version(cluster) == "2.6.1")
        assert build_of(default_image(cluster.store)).architecture == "arm64"


async def test_image_follows_updates_of_the_package_and_the_command(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(image_maker, "UPGRADE_INTERVAL", 0.05)
    install(tmp_path, "2.6.2")
    async with leading(tmp_path) as (cluster, maker):
        await cluster.write(lambda tx: change_router(tx, spec=RouterSpec(http_port=81)))
        await asyncio.sleep(0.1)
        assert cluster.store.all(Image) == []
        await cluster.control.create_service(routed("web"), b"web")
        await eventually("the router", lambda: running_version(cluster) == "2.6.2")
        install(tmp_path, "2.6.3")
        await eventually("the newer image", lambda: running_version(cluster) == "2.6.3")
        install(tmp_path, "2.6.1")
        await asyncio.sleep(0.3)
        assert running_version(cluster) == "2.6.3"
        await maker.renew()
        assert running_version(cluster) == "2.6.1"
