"""The jobs that copy a volume from node to node, with real relays, TLS, rsync and filesystems."""

import asyncio
import os
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import psutil
import pytest
from structlog.testing import capture_logs

from core.clock import SECOND, WallClock
from core.model import CopyKind, VolumeJob, VolumeJobKind, VolumeJobStatus
from core.model.volumes import INCOMING, STANDBY
from identity.credentials import Credentials
from tests.support.data.certificates import Issuer
from tests.support.data.file_trees import MEGABYTE, describe, fill, mapped, mounted, overwrite_secretly
from tests.support.servers.relays import Relays, relays
from tests.support.waiting import eventually
from worker.bulk import port
from worker.bulk.port import BulkPort
from worker.volumes.engine import EngineVolume, VolumeContainer, VolumesFolder
from worker.volumes.interfaces import VolumeError
from worker.volumes.mirror import PointInTimeCopy
from worker.volumes.rsync_files import TIME_RESOLUTION
from worker.volumes.rules import Copy, Marker
from worker.volumes.storage import LocalStorage
from worker.volumes.transfers import Transfers

pytestmark = pytest.mark.lab

SEND = VolumeJob("send", VolumeJobKind.PRECOPY, "id", "data", 1, "", "node3", "127.0.0.3", "ticket")
RECEIVE = replace(SEND, kind=VolumeJobKind.RECEIVE, copy_id=INCOMING, peer_id="node2", peer_addr="127.0.0.2")


class Engine:
    """An engine with a folder of volumes, and the containers in `running`."""

    def __init__(self, disk: Path) -> None:
        self.running: list[VolumeContainer] = []
        self._folder = disk / "volumes"
        self._folder.mkdir(parents=True, exist_ok=True)

    async def folder(self) -> VolumesFolder:
        return VolumesFolder(self._folder)

    async def volume(self, name: str) -> EngineVolume:
        return EngineVolume(name)

    async def containers(self, name: str) -> list[VolumeContainer]:
        return self.running


class Pair:
    """Node 2 has the volume, and node 3 receives it."""

    def __init__(self, cluster: Relays, source_disk: Path, target_disk: Path) -> None:
        self.relays = cluster
        self.engine = Engine(source_disk)
        self.source = LocalStorage(self.engine, WallClock(), images=None, puller=None)
        self.target = LocalStorage(Engine(target_disk), WallClock(), images=None, puller=None)
        self.target_disk = target_disk
        self.data = source_disk / "volumes/data/_data"
        self.reports: list[VolumeJobStatus] = []
        self.at = 0
        self._receiver = self._transfers(self.target, 3)

    async def send(self, kind: VolumeJobKind, shown: Credentials | None = None, **fields: Any) -> VolumeJobStatus:
        transfers = self._transfers(self.source, 2, shown)
        return await transfers.jobs[kind](replace(SEND, kind=kind, **fields), self.reports.append)

    @asynccontextmanager
    async def receiving(self, **fields: Any) -> AsyncIterator[asyncio.Future[VolumeJobStatus]]:
        reports: list[VolumeJobStatus] = []
        run = self._receiver.jobs[VolumeJobKind.RECEIVE]
        job = asyncio.ensure_future(run(replace(RECEIVE, **fields), reports.append))
        try:
            await eventually("the receiver is ready", lambda: reports)
            yield job
        finally:
            job.cancel()
            await asyncio.gather(job, return_exceptions=True)

    async def copies(self) -> list[Copy]:
        return await self.target.on_disk(lambda disk: disk.copies())

    async def received(self, copy_id: str) -> Path:
        folder = await self.target.complete_folder("data", copy_id)
        assert folder is not None
        return folder / "data"

    async def wait_for_receiver(self, others: set[psutil.Process]) -> psutil.Process:
        """Return the first child process that has begun to receive files."""

        def find() -> list[psutil.Process]:
            started = set(psutil.Process().children(recursive=True)) - others
            return [process.parent() for process in started if _is_receiver(process)]

        await eventually("rsync receives files", find)
        return next(process for process in find() if process.name() != "rsync")

    def _transfers(self, storage: LocalStorage, node: int, shown: Credentials | None = None) -> Transfers:
        credentials = shown or self.relays.issuer.credentials(f"node{node}")
        return Transfers(storage, BulkPort(credentials, self.relays.path(node), self.relays.relay_port), self._take)

    @asynccontextmanager
    async def _take(self, members) -> AsyncIterator[list[PointInTimeCopy]]:
        self.at += 1
        yield [PointInTimeCopy(self.data, self.at) for _ in members]


def _is_receiver(process: psutil.Process) -> bool:
    try:
        return "--daemon" in process.cmdline()
    except psutil.NoSuchProcess:
        return False


@pytest.fixture
async def pair(tmp_path: Path) -> AsyncIterator[Pair]:
    with mounted(tmp_path / "source", "ext4", 100) as source, mounted(tmp_path / "target", "ext4", 50) as target:
        async with relays() as cluster:
            await cluster.start(3)
            found = Pair(cluster, source, target)
            await found.source.on_disk(lambda disk: disk.mark("data", Marker("id", 1)))
            yield found


async def test_move_keeps_all_attributes_and_late_writes(pair: Pair) -> None:
    fill(pair.data)
    async with pair.receiving():
        with mapped(pair.data / "plain") as memory:
            await asyncio.sleep(TIME_RESOLUTION / SECOND)
            status = await pair.send(VolumeJobKind.PRECOPY)
            memory[:5] = b"later"
        assert status.copied == status.total > 20 * MEGABYTE
        assert [(copy.id, copy.is_complete) for copy in await pair.copies()] == [(INCOMING, False)]
        overwrite_secretly(pair.data / "link")
        overwrite_secretly(pair.data / "holes")

        pair.engine.running = [VolumeContainer("c0ffee", "other", "", is_running=True)]
        with pytest.raises(VolumeError, match="container c0ffee uses volume data"):
            await pair.send(VolumeJobKind.FINAL_COPY)
        pair.engine.running = []
        await pair.send(VolumeJobKind.FINAL_COPY)
    assert describe(await pair.received(INCOMING)) == describe(pair.data)

    complete = await pair.copies()
    async with pair.receiving():  # both nodes have restarted, and repeat their jobs
        await pair.send(VolumeJobKind.FINAL_COPY)
    assert await pair.copies() == complete


async def test_only_the_expected_node_with_the_ticket_is_accepted(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    (pair.data / "file").write_text("data")
    refusal = rf"node3 \(127.0.0.3, TCP port {pair.relays.relay_port}\) has not accepted the connection"
    with pytest.raises(VolumeError, match=refusal):
        await pair.send(VolumeJobKind.PRECOPY)
    async with pair.receiving():
        with capture_logs() as logs:
            for shown in (pair.relays.issuer.credentials("node4"), Issuer().credentials("node2")):
                with pytest.raises(VolumeError, match=refusal):
                    await pair.send(VolumeJobKind.PRECOPY, shown)
            with pytest.raises(VolumeError, match=r"node5 .* its certificate is refused"):
                await pair.send(VolumeJobKind.PRECOPY, peer_id="node5")
            with pytest.raises(VolumeError, match=refusal):
                await pair.send(VolumeJobKind.PRECOPY, ticket="tacket")
            preamble = port._preamble("ticket")  # it is not encrypted, so it must not be enough
            monkeypatch.setattr(port, "_preamble", lambda ticket: preamble)
            with pytest.raises(VolumeError, match=refusal):
                await pair.send(VolumeJobKind.PRECOPY, ticket="tacket")
            await eventually("the refusals are logged", lambda: len(logs) == 4)
        assert "the certificate is that of node node4" in logs[0]["reason"]
        assert "wrong ticket" in logs[3]["reason"]
        assert await pair.copies() == []
        await pair.send(VolumeJobKind.FINAL_COPY)
    assert describe(await pair.received(INCOMING)) == describe(pair.data)


async def test_standby_copy_shares_unchanged_files_and_survives_a_failed_run(pair: Pair) -> None:
    fill(pair.data)
    await asyncio.sleep(TIME_RESOLUTION / SECOND)
    async with pair.receiving(copy_id=STANDBY):
        await pair.send(VolumeJobKind.SEND_STANDBY)
    standby = await pair.received(STANDBY)
    first, inode = describe(standby), (standby / "program").stat().st_ino
    assert first == describe(pair.data)

    overwrite_secretly(pair.data / "link")
    overwrite_secretly(pair.data / "holes")
    (pair.data / "plain").chmod(0o600)
    os.lchown(pair.data / "absolute", 1, 1)
    async with pair.receiving(copy_id=STANDBY) as receiver:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(pair.target, "complete", _fail)
            with pytest.raises(VolumeError, match="cannot store the copy: disk error"):
                await pair.send(VolumeJobKind.SEND_STANDBY)
        with pytest.raises(VolumeError, match="disk error"):
            await receiver  # it deletes the new copy after the sender has got the error
    assert describe(standby) == first
    assert [(copy.id, copy.at) for copy in await pair.copies()] == [(STANDBY, 1)]

    async with pair.receiving(copy_id=STANDBY):
        assert (await pair.send(VolumeJobKind.SEND_STANDBY)).data_at == 3
    assert describe(standby) == describe(pair.data)
    assert (standby / "program").stat().st_ino == inode
    assert [(copy.id, copy.kind, copy.at) for copy in await pair.copies()] == [(STANDBY, CopyKind.STANDBY, 3)]


@pytest.mark.nightly
async def test_standby_copies_of_partners_are_replaced_only_when_both_have_arrived(pair: Pair) -> None:
    async def times() -> dict[str, int]:
        return {copy.name: copy.at for copy in await pair.copies() if copy.id == STANDBY}

    wal = {"name": "wal", "ticket": "other"}
    async with pair.receiving(copy_id=STANDBY):
        await pair.send(VolumeJobKind.SEND_STANDBY)
    async with (
        pair.receiving(copy_id=STANDBY, partners=("wal",)),
        pair.receiving(copy_id=STANDBY, partners=("data",), **wal),
    ):
        await pair.send(VolumeJobKind.SEND_STANDBY)
        assert await times() == {"data": 1}
        pair.at -= 1  # the same pause
        await pair.send(VolumeJobKind.SEND_STANDBY, **wal)
    assert await times() == {"data": 2, "wal": 2}


async def _fail(*arguments: object) -> None:
    raise VolumeError("disk error")


async def test_small_or_full_target_fails_and_keeps_no_copy(pair: Pair) -> None:
    (pair.data / "file").write_bytes(b"x" * 22 * MEGABYTE)
    async with pair.receiving():
        with pytest.raises(VolumeError, match=r"free, but needs 46.2MiB"):
            await pair.send(VolumeJobKind.PRECOPY)
        assert await pair.copies() == []

    (pair.data / "file").write_bytes(b"x" * 2 * MEGABYTE)
    async with pair.receiving() as receiver:
        await pair.send(VolumeJobKind.PRECOPY)
        (pair.data / "file").write_bytes(b"x" * 55 * MEGABYTE)
        with pytest.raises(VolumeError, match="is full"):
            await pair.send(VolumeJobKind.FINAL_COPY)
        assert await pair.copies() == []
        with pytest.raises(VolumeError, match="is full"):
            await receiver


async def test_peer_that_hangs_fails_the_job(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    for number in range(5000):
        (pair.data / str(number)).write_text("data")
    others = set(psutil.Process().children(recursive=True))
    async with pair.receiving():
        monkeypatch.setattr(port, "SILENCE_LIMIT", 3.0)
        sending = asyncio.create_task(pair.send(VolumeJobKind.PRECOPY))
        receiver = await pair.wait_for_receiver(others)
        receiver.send_signal(signal.SIGSTOP)
        try:
            with pytest.raises(VolumeError, match=r"node3 \(127.0.0.3, TCP port \d+\) has failed: no answer for 3 s"):
                await sending
        finally:
            receiver.send_signal(signal.SIGCONT)
