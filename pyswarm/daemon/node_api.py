"""The interface through which the API server calls the node. `pyswarm.daemon.node.local` implements the interface."""

from collections.abc import AsyncIterable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal, Protocol

from core.errors import AlreadyExists, Unavailable
from core.model import (
    Availability,
    BackupSnapshot,
    ClusterSpec,
    DNSConfig,
    ImageOrder,
    Network,
    NetworkAddress,
    NetworkReference,
    Volume,
)
from core.transport.streams import Stream
from proto.streams_pb2 import StreamRequest
from worker.images.store import BlobStore, BlobWriter
from worker.network import Attachment
from worker.network.peers.data_path import DataPath
from worker.network.state import KnownNetwork
lazy from manager.control.api import ControlApi
lazy from manager.state.backup import BlobData
lazy from manager.state.store import View

__all__ = [
    "ATTACHMENT_LABEL",
    "DNS_LABEL",
    "AlreadyInSwarm",
    "AttachRequest",
    "Attached",
    "Attachments",
    "Blobs",
    "Images",
    "InitRequest",
    "JoinRequest",
    "LocalImages",
    "LocalNode",
    "LocalState",
    "ManagerPeer",
    "NodeApi",
    "NodeStreams",
    "NotInSwarm",
    "NotLocked",
    "NotManager",
    "RestoreRequest",
    "SwarmLocked",
]

LocalState = Literal["inactive", "pending", "active", "error", "locked"]


@dataclass(frozen=True, slots=True)
class ManagerPeer:
    node_id: str
    addr: str
    """host:port."""


@dataclass(frozen=True, slots=True)
class LocalNode:
    """The node's membership in a cluster, if any."""

    node_id: str = ""
    addr: str = ""
    """Without a port."""
    state: LocalState = "inactive"
    is_manager: bool = False
    remote_managers: tuple[ManagerPeer, ...] = ()
    error: str = ""
    """A message for the user if the node is not in the expected state."""
    warnings: tuple[str, ...] = ()
    """Messages for the user about other problems."""
    join_progress: str = ""
    """How far a joining manager has received the cluster's state."""
    data_path: DataPath | None = None
    """The result of the probes of the UDP port; None without networks."""
    homes: tuple[str, ...] = ()
    """The volumes and folders whose data is on this node."""
    disk_hang: str = ""
    """The report about a disk of this node that hangs now."""


@dataclass(frozen=True, slots=True)
class InitRequest:
    """An address is a host, an interface or host:port.

    If an address is empty, the node chooses one. With `force_new_cluster`, the node keeps its present address instead.
    """

    listen_addr: str = ""
    advertise_addr: str = ""
    data_path_addr: str = ""
    """The host or interface for VXLAN packets; if empty, the advertised address."""
    availability: Availability = Availability.ACTIVE
    spec: ClusterSpec = field(default_factory=ClusterSpec)
    force_new_cluster: bool = False
    """Keep the cluster's state, but make this node the only manager."""
    address_pools: tuple[str, ...] = ()
    subnet_size: int = 0
    data_path_port: int = 0


@dataclass(frozen=True, slots=True)
class JoinRequest:
    listen_addr: str = ""
    advertise_addr: str = ""
    data_path_addr: str = ""
    remote_addrs: tuple[str, ...] = ()
    join_token: str = field(default="", repr=False)
    availability: Availability = Availability.ACTIVE


@dataclass(frozen=True, slots=True)
class ReconnectRequest:
    """New addresses of a node and of its managers. None keeps a setting, and an empty text restores its default."""

    managers: tuple[str, ...] = ()
    listen_addr: str | None = None
    advertise_addr: str | None = None
    data_path_addr: str | None = None


@dataclass(frozen=True, slots=True)
class RestoreRequest:
    listen_addr: str = ""
    advertise_addr: str = ""
    passphrase: str = field(default="", repr=False)
    is_trial: bool = False


@dataclass(frozen=True, slots=True)
class RecoveryRequest:
    url: str
    """That of the backup target."""
    credentials: bytes = field(repr=False)
    snapshot: str = ""
    """The beginning of an id; empty for the newest."""
    is_trial: bool = False
    with_volumes: bool = True
    listen_addr: str = ""
    advertise_addr: str = ""


@dataclass(frozen=True, slots=True)
class VolumeBackup:
    volume: Volume
    snapshots: Sequence[BackupSnapshot] = ()
    """Oldest first."""
    error: str = ""
    """Why its repository cannot be read."""


type _View = View
"""A dataclass evaluates the types of its fields. This alias keeps a worker from loading the manager's modules."""


@dataclass(frozen=True, slots=True)
class RecoveryPlan:
    snapshot: BackupSnapshot
    view: _View
    volumes: Sequence[VolumeBackup]
    answering: Sequence[str]
    """The addresses at which managers of the cluster still answer."""


@dataclass(frozen=True, slots=True)
class AttachRequest:
    networks: tuple[NetworkReference, ...]
    requested: tuple[NetworkAddress, ...] = ()
    """Addresses that the user has chosen, without prefix lengths."""
    container_id: str = ""
    """Empty if the container does not exist yet."""
    name: str = ""
    dns: DNSConfig = field(default_factory=DNSConfig)
    """The user's DNS settings for a container that does not exist yet."""


@dataclass(frozen=True, slots=True)
class Attached:
    id: str
    """The value of the new container's label ATTACHMENT_LABEL."""
    networks: Mapping[str, Attachment]


ATTACHMENT_LABEL = "io.pyswarm.attachment"
"""Marks containers that were created in a network of the cluster, but belong to no service."""
DNS_LABEL = "io.pyswarm.dns"
"""The DNS servers that the user has chosen for such a container, separated by commas."""


class Attachments(Protocol):
    """All methods may raise the errors of a call to a manager."""

    async def find_network(self, ref: str) -> Network:
        """Return the network. Raise NotFound if it does not exist, or PermissionDenied if it is not attachable."""
        ...

    def attach(self, request: AttachRequest) -> AbstractAsyncContextManager[Attached]:
        """Reserve addresses for a container.

        The caller creates or connects the container inside the `async with` block. When the block ends, unused
        addresses are released.
        """
        ...

    async def refresh(self) -> None:
        """Report this node's containers to the managers. Call this after changing a container's networks."""
        ...


class Blobs(Protocol):
    """The methods of `BlobStore` that the API's handlers use."""

    def size(self, digest: str) -> int | None: ...

    def touch(self, digest: str) -> bool: ...

    def verify(self, digest: str) -> bool: ...

    def chunks(self, digest: str) -> Iterator[bytes]: ...

    def read(self, digest: str, limit: int) -> bytes: ...

    def writer(self, digest: str, limit: int) -> BlobWriter: ...

    async def write(self, digest: str, chunks: AsyncIterable[bytes], limit: int) -> None: ...


class Images(Protocol):
    @property
    def store(self) -> Blobs: ...

    async def fetch(self, order: ImageOrder) -> None:
        """Bring the order's blobs into `store`. Raises Unavailable and ResourceExhausted."""
        ...


class LocalImages(Images, Protocol):
    """`Images` with the whole store, for the daemon's own work."""

    @property
    def store(self) -> BlobStore: ...


class NodeStreams(Protocol):
    def open(self, node_id: str, request: StreamRequest) -> AbstractAsyncContextManager[Stream]:
        """Open a stream to a node, and send `request`. For the errors, see `manager.streams.node_streams`."""
        ...


class NodeApi(Protocol):
    """Every method may raise any PyswarmError. The user sees the error's message."""

    @property
    def engine_url(self) -> str:
        """unix:///path or tcp://host:port."""
        ...

    @property
    def build_folder(self) -> Path:
        """The folder for the files of builds on this node. It may not exist yet."""
        ...

    @property
    def audit_folder(self) -> Path:
        """The folder of this manager's audit trail. It may not exist yet."""
        ...

    async def init(self, request: InitRequest) -> str:
        """Start a cluster. Return the node's id when the control API is ready.

        Without `force_new_cluster`, raise AlreadyInSwarm if the node is in a cluster. With `force_new_cluster`, raise
        FailedPrecondition if the node has no Raft log, or if its cluster still has a quorum.
        """
        ...

    async def join(self, request: JoinRequest) -> None:
        """Join a cluster, and wait for a session with a manager. Raise AlreadyInSwarm if already in a cluster."""
        ...

    async def reconnect(self, request: ReconnectRequest) -> Sequence[str]:
        """Save the addresses, and connect to the cluster again. Containers are not affected.

        Return warnings if no leader is reached in time. Raise NotInSwarm, and InvalidArgument for a wrong address.
        """
        ...

    async def leave(self, force: bool) -> Sequence[str]:
        """Leave the cluster, and return warnings about data that stays.

        Raise NotInSwarm if the node is in no cluster. Raise Unavailable if a manager leaves without `force`.
        """
        ...

    async def unlock(self, key: str) -> None:
        """Start this locked manager. Raise InvalidArgument if the key is wrong.

        Raise NotLocked or NotManager if this node is not a locked manager.
        """
        ...

    async def backup(self, passphrase: str, blobs: Sequence[BlobData] = ()) -> Iterator[bytes]:
        """Return the encrypted state of the cluster and `blobs`, in parts. Raise NotManager on a worker.

        Iterate in a thread, because encryption blocks. The first iteration raises InvalidArgument if the passphrase is
        too short.
        """
        ...

    async def restore(self, request: RestoreRequest, backup: AsyncIterable[bytes]) -> str:
        """Start a cluster from `backup`. Return the node's id when the control API is ready.

        Raise AlreadyInSwarm if the node is in a cluster. Raise InvalidArgument if the passphrase or the file is wrong.
        After an error, the node is unchanged.
        """
        ...

    async def plan_recovery(self, request: RecoveryRequest) -> RecoveryPlan:
        """Return what `recover` would restore. Raises like `recover`, but not because the old cluster answers."""
        ...

    async def recover(self, request: RecoveryRequest) -> str:
        """Like `restore`, from a backup target. Raise FailedPrecondition if that fails, or the old cluster answers."""
        ...

    async def stored_backups(self, target: str, name: str) -> Sequence[BackupSnapshot]:
        """Return the snapshots in the repository `name` of a backup target, oldest first. Only managers can."""
        ...

    def status(self) -> LocalNode: ...

    def link_addresses(self) -> dict[str, str]:
        """Return the addresses that `init` could advertise, by the names of their interfaces."""
        ...

    def networks(self) -> tuple[KnownNetwork, ...]:
        """Return the cluster's networks that this node uses. This works without a manager."""
        ...

    def control(self) -> ControlApi:
        """Return the control API of the cluster. Raises NotManager if this node is not a manager."""
        ...

    def view(self) -> View | None:
        """Return this manager's copy of the cluster's state, which may lack the latest changes. None on a worker."""
        ...

    def streams(self) -> NodeStreams:
        """Return the manager's streams to nodes. Raises NotManager if this node is not a manager."""
        ...

    def images(self) -> Images:
        """Return this node's blobs. Raises NotManager outside a cluster."""
        ...

    def attachments(self) -> Attachments | None:
        """Return the calls that attach containers to networks, or None outside a cluster."""
        ...

    def volume_removal(self, name: str) -> AbstractAsyncContextManager[None]:
        """Return a block in which a user removes the engine's volume `name`, or prunes volumes if `name` is empty.

        The cluster forgets the bound volumes that vanish during the block, so their next tasks start empty.
        """
        ...

    async def engine_info(self) -> Mapping[str, Any]:
        """Return the engine's response to GET /info; empty if the engine does not answer."""
        ...


class AlreadyInSwarm(Unavailable):
    def __init__(self) -> None:
        super().__init__(
            'This node is already part of a swarm. Use "docker swarm leave" to leave this swarm and join another one.'
        )


class SwarmLocked(Unavailable):
    def __init__(self) -> None:
        super().__init__(
            'Swarm is encrypted and needs to be unlocked before it can be used. Please use "docker swarm unlock" to '
            "unlock it."
        )


class NotLocked(AlreadyExists):
    """Docker reports this error as a conflict (409)."""

    def __init__(self) -> None:
        super().__init__("swarm is not locked")


class NotInSwarm(Unavailable):
    def __init__(self) -> None:
        super().__init__("This node is not part of a swarm")


class NotManager(Unavailable):
    """Clients compare the message, so it must be the same as in Docker."""

    def __init__(self, *, in_swarm: bool) -> None:
        advice = (
            "Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node "
            "or promote the current node to a manager."
            if in_swarm
            else 'Use "docker swarm init" or "docker swarm join" to connect this node to swarm and try again.'
        )
        super().__init__(f"This node is not a swarm manager. {advice}")
