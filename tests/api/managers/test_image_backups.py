"""Images in backups and on a node that leaves, with real managers and blob stores."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import closing
from dataclasses import dataclass, replace

import aiohttp
import pytest

from core.docker import oci
from core.model import Image
from manager.images.holders import copies_of
from manager.state.backup import sealed
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.data.pushes import build_of, missing_blobs, push
from tests.support.servers.api_server import serve
from tests.support.servers.cutting_relay import CuttingRelay
from tests.support.servers.local_nodes import LocalNode, local_nodes
from tests.support.waiting import eventually

BASE = bytes(range(256)) * 1000
V1, V2 = build_of(BASE, b"one"), build_of(BASE, b"")


@dataclass
class Daemon:
    node: LocalNode
    session: aiohttp.ClientSession
    pyswarm: PyswarmCli

    async def run(self, command: str, file, *flags: str):
        return await self.pyswarm.run(command, "--passphrase-file", "-", *flags, str(file), stdin="a long passphrase\n")

    async def restore(self, file, *flags: str):
        addresses = "--advertise-addr", self.node.addr, "--listen-addr", self.node.addr
        return await self.run("restore", file, *addresses, *flags)

    def copies(self) -> list[int]:
        view = self.node.api.view()
        return [len(copies_of(view, image)) for image in view.all(Image)]


@pytest.fixture
async def daemons(tmp_path, monkeypatch) -> AsyncIterator[tuple[Daemon, Daemon]]:
    """Yield a manager with two images and a service, and a node outside any cluster."""
    monkeypatch.setattr(sealed, "_SCRYPT_N", 2)
    paths = tmp_path / "old.sock", tmp_path / "new.sock"
    async with (
        local_nodes(tmp_path, 2, monkeypatch) as (old, new),
        serve(old.api, paths[0]) as session,
        serve(new.api, paths[1]) as new_session,
    ):
        await old.init()
        for build in (V1, V2):
            await push(session, "web", build, Tag="latest")
        spec = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "pyswarm.invalid/web"}}}
        assert (await session.post("http://node/services/create", json=spec)).status == 201
        yield Daemon(old, session, PyswarmCli(paths[0])), Daemon(new, new_session, PyswarmCli(paths[1]))


async def test_backup_with_images_restores_their_data(daemons, tmp_path):
    (old, new), file = daemons, tmp_path / "backup"
    assert (await old.run("backup", file, "--with-images")).stderr == ""
    await old.node.stop()
    whole = file.read_bytes()
    assert len(BASE) < len(whole) < 2 * len(BASE)
    file.write_bytes(whole[:-50_000])
    assert "damaged or truncated" in (await new.restore(file)).stderr
    assert not await asyncio.to_thread((new.node.folder / "blobs").exists)
    file.write_bytes(whole)
    assert (await new.restore(file)).stderr == ""
    await eventually("the new manager has both images", lambda: new.copies() == [1, 1])
    blobs = V1.blobs | V2.blobs
    assert {digest: new.node.api.images().store.read(digest, len(BASE)) for digest in blobs} == blobs


@pytest.mark.parametrize("place", ["start", "middle", "end"])
async def test_cut_upload_of_a_backup_fails_and_restores_nothing(daemons, tmp_path, place):
    (old, new), file = daemons, tmp_path / "backup"
    await old.run("backup", file, "--with-images")
    await old.node.stop()
    size = file.stat().st_size
    limits = {"start": 2000, "middle": size // 2, "end": size}  # the request's head also counts
    with closing(CuttingRelay(str(tmp_path / "relay.sock"), str(tmp_path / "new.sock"))) as relay:
        relayed = replace(new, pyswarm=PyswarmCli(tmp_path / "relay.sock"))
        with relay.cutting_after(limits[place]):
            cut = await relayed.restore(file)
        assert (cut.exit, cut.stdout) == (1, "")
        assert "lost the connection" in cut.stderr
        assert new.node.api.status().state == "inactive"
        assert [path.name for path in new.node.folder.iterdir()] == ["lock"]
        assert (await relayed.restore(file)).exit == 0


async def test_restore_beside_the_running_cluster_is_refused_except_as_a_trial(daemons, tmp_path):
    (old, new), file = daemons, tmp_path / "backup"
    await old.run("backup", file)
    assert f"the old cluster still answers at {old.node.addr}" in (await new.restore(file)).stderr
    assert [path.name for path in new.node.folder.iterdir()] == ["lock"]
    assert "This trial has no services" in (await new.restore(file, "--trial")).stdout
    trial = new.node.api.view()
    assert (list(trial.services()), trial.cluster.epoch, trial.cluster.former_managers) == ([], 0, ())
    assert len(list(trial.all(Image))) == 2


async def test_backup_has_the_images_in_use(daemons, tmp_path):
    (old, new), file = daemons, tmp_path / "backup"
    assert (await old.run("backup", file)).stderr == ""
    await old.node.stop()
    assert (await new.restore(file)).stderr == ""
    store = new.node.api.images().store
    assert {digest for digest in V1.blobs | V2.blobs if store.has(digest)} == V2.blobs.keys()


async def test_restore_without_images_says_so_and_a_push_repairs_the_restored_cluster(daemons, tmp_path):
    (old, new), file = daemons, tmp_path / "backup"
    assert (await old.run("backup", file, "--without-images")).exit == 0
    await old.node.stop()
    assert f"these images: pyswarm.invalid/web:sha-{V2.digest[7:19]}. Their" in (await new.restore(file)).stderr
    assert "has no copy that nodes can fetch" in (await new.pyswarm.run("service", "explain", "web")).stdout
    assert await missing_blobs(new.session, V2) == list(V2.blobs)
    assert (await push(new.session, "web", V2))["Copies"] == 1


async def test_backup_with_a_damaged_only_copy_is_refused(daemons, tmp_path):
    (old, _), file = daemons, tmp_path / "backup"
    old.node.api.images().store.path(oci.digest_of(b"one")).write_bytes(b"eno")
    result = await old.run("backup", file, "--with-images")
    assert V1.reference("web") in result.stderr
    assert not file.exists()
    old.node.api.images().store.path(V2.digest).write_bytes(b"")
    assert "add --without-images" in (await old.run("backup", file)).stderr
    assert not file.exists()


async def test_node_with_the_last_copy_leaves_only_by_force(daemons):
    old, new = daemons
    await new.node.join_as_manager(old.node)  # without a relay, it cannot fetch the images
    await eventually("both managers are members", lambda: new.node.reachable == 2)
    await new.pyswarm("node", "demote", old.node.api.status().node_id)
    await eventually(
        "the first node is a worker with orders",
        lambda: old.node.api.manager is None and len(old.node.api.images().last_copies()) == 2,
    )
    refused = await old.pyswarm.run("leave")
    assert "this node has the last copy of these images: pyswarm.invalid/web:sha-" in refused.stderr
    assert old.node.api.images().store.has(V2.digest)
    await old.pyswarm("leave", "--force")
