"""A fake node for tests of the API, with a cluster in memory."""

from collections.abc import AsyncIterable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import replace
from io import BytesIO
from pathlib import Path
from typing import Any, NoReturn

from core.errors import FailedPrecondition, InvalidArgument, Unavailable
from core.ids import new_id
from core.model import BackupSnapshot, ImageOrder
from identity.unlock import parse_unlock_key
from manager.ca import new_cluster
from manager.control import ControlApi
from manager.state.backup import BlobData, read_copy, write_copy
from manager.state.store import View
from manager.streams.node_streams import Streams
from pyswarm.daemon.node.stored_backups import read_snapshots
from pyswarm.daemon.node_api import (
    AlreadyInSwarm,
    Attachments,
    InitRequest,
    JoinRequest,
    LocalNode,
    ManagerPeer,
    NotInSwarm,
    NotLocked,
    NotManager,
    ReconnectRequest,
    RecoveryRequest,
    RestoreRequest,
    SwarmLocked,
)
from tests.support.fakes.attaching import DirectAttachments
from tests.support.memory.memory_cluster import START, MemoryCluster
from worker.images.store import BlobStore
from worker.network.state import KnownNetwork

ENGINE_INFO = {"ID": "ENGINE", "Name": "vm", "ServerVersion": "20.10.24", "OSType": "linux", "NCPU": 2}


class FolderImages:
    """Blobs in `folder`. Each other node has a folder beside it, which is named after the node's id."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.store = BlobStore(folder)

    def of_node(self, node_id: str) -> BlobStore:
        return BlobStore(self._folder.with_name(node_id))

    async def fetch(self, order: ImageOrder) -> None:
        source = self.of_node(order.sources[0].node_id)
        for blob in order.blobs:
            with self.store.writer(blob.digest, blob.size) as writer:
                writer.write(source.read(blob.digest, blob.size))
                writer.commit()


class FakeNode:
    """A node outside any cluster. `init` creates a cluster with this node alone; `join` only records the new state."""

    def __init__(self) -> None:
        self.cluster: MemoryCluster | None = None
        self.local = LocalNode()
        self.engine: Mapping[str, Any] = ENGINE_INFO
        self.known_networks: tuple[KnownNetwork, ...] = ()
        self.engine_url = "unix:///run/no-engine-here.sock"
        self.build_folder = Path("/dev/null/builds")
        self.audit_folder = Path("/dev/null/audit")
        self.restic_cache = Path("/dev/null/restic")
        self.asked: list[object] = []
        self.local_images = FolderImages(Path("/dev/null/blobs"))
        """Tests that store blobs replace it."""
        self._locked: tuple[LocalNode, MemoryCluster] | None = None

    async def init(self, request: InitRequest) -> str:
        self.asked.append(request)
        if request.force_new_cluster:
            if self.cluster is None:
                raise FailedPrecondition("this node holds no manager's state")
            return self.local.node_id
        self._check_free()
        self.cluster = MemoryCluster()
        made = replace(
            new_cluster(START, new_id, request.spec),
            address_pools=request.address_pools,
            subnet_size=request.subnet_size,
            data_path_port=request.data_path_port,
        )
        node = await self.cluster.create_cluster(made, "vm")
        self.local = LocalNode(node.id, node.status.addr, "active", is_manager=True)
        return node.id

    async def join(self, request: JoinRequest) -> None:
        self.asked.append(request)
        self._check_free()
        peer = ManagerPeer("n" * 25, request.remote_addrs[0])
        self.local = LocalNode("w" * 25, "10.231.0.2", "active", remote_managers=(peer,))

    async def backup(self, passphrase: str, blobs: Sequence[BlobData] = ()) -> Iterator[bytes]:
        if self.cluster is None:
            raise NotManager(in_swarm=False)
        return write_copy(self.cluster.store, passphrase, blobs)

    async def restore(self, request: RestoreRequest, backup: AsyncIterable[bytes]) -> str:
        """Restore only the cluster object, which has the cluster's ID and join tokens."""
        self.asked.append(request)
        self._check_free()
        file = BytesIO(b"".join([piece async for piece in backup]))
        cluster = read_copy(file, request.passphrase).cluster
        assert cluster is not None
        self.cluster = MemoryCluster()
        node = await self.cluster.create_cluster(cluster, "vm")
        self.local = LocalNode(node.id, node.status.addr, "active", is_manager=True)
        return node.id

    async def recover(self, request: RecoveryRequest) -> NoReturn:
        self._check_free()
        raise FailedPrecondition("cannot read the cluster's backup: this node has no restic")

    plan_recovery = recover

    async def stored_backups(self, target: str, name: str) -> Sequence[BackupSnapshot]:
        return await read_snapshots(self.cluster.store, target, name, self.restic_cache)

    async def reconnect(self, request: ReconnectRequest) -> list[str]:
        if self.local.state == "inactive":
            raise NotInSwarm
        self.asked.append(request)
        return []

    async def leave(self, force: bool) -> list[str]:
        if self.local.state == "inactive":
            raise NotInSwarm
        if self.local.is_manager and not force:
            raise Unavailable(
                "You are attempting to leave the swarm on a node that is participating as a manager. "
                "Removing the last manager erases all current state of the swarm. "
                "Use `--force` to suppress this message."
            )
        self.cluster, self.local = None, LocalNode()
        return []

    def restart(self) -> None:
        """Restart the node. With autolock, it is locked until `unlock` is called."""
        if self.cluster is not None and self.cluster.cluster.unlock_key:
            self._locked, self.cluster = (self.local, self.cluster), None
            self.local = LocalNode(state="locked", error=SwarmLocked().message)

    async def unlock(self, key: str) -> None:
        if self._locked is not None:
            local, cluster = self._locked
            if parse_unlock_key(key) != cluster.cluster.unlock_key:
                raise InvalidArgument("swarm could not be unlocked: invalid key provided")
            self.local, self.cluster, self._locked = local, cluster, None
        elif self.local.is_manager:
            raise NotLocked
        else:
            raise NotManager(in_swarm=self.local.state == "active")

    def link_addresses(self) -> dict[str, str]:
        return {}

    def status(self) -> LocalNode:
        if self.cluster is None:
            return self.local
        peers = tuple(ManagerPeer(member.node_id, member.addr) for member in self.cluster.members())
        return replace(self.local, remote_managers=peers)

    def networks(self) -> tuple[KnownNetwork, ...]:
        return self.known_networks

    def control(self) -> ControlApi:
        if self._locked is not None:
            raise SwarmLocked
        if self.cluster is None:
            raise NotManager(in_swarm=self.local.state == "active")
        return self.cluster.control

    def view(self) -> View | None:
        return self.cluster.store if self.cluster is not None else None

    def streams(self) -> Streams:
        """Return streams that fail at once, because no node accepts invitations."""
        invite = self.control().invite_node
        return Streams(self.cluster.store, invite, "", open_seconds=0)

    def images(self) -> FolderImages:
        return self.local_images

    def attachments(self) -> Attachments | None:
        if self.cluster is None:
            return None
        return DirectAttachments(self.cluster, self.local.node_id, self.engine_url)

    def volume_removal(self, name: str) -> AbstractAsyncContextManager[None]:
        return nullcontext()

    async def engine_info(self) -> Mapping[str, Any]:
        return self.engine

    def _check_free(self) -> None:
        if self.local.state != "inactive":
            raise AlreadyInSwarm
