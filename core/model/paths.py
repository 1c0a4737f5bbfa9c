"""Paths on the nodes that services mount. Times are nanoseconds since the epoch."""

from dataclasses import dataclass, field
from enum import IntEnum

from core.model.meta import Meta

NETWORK_FILESYSTEMS = frozenset(
    "nfs nfs4 cifs smb3 ceph glusterfs lustre gpfs beegfs gfs2 ocfs2 afs 9p virtiofs vboxsf fuse.glusterfs fuse.ceph "  # noqa: SIM905
    "fuse.ceph-fuse fuse.sshfs fuse.s3fs fuse.rclone fuse.juicefs fuse.seaweedfs fuse.mfs fuse.gcsfuse".split()
)


class PathKind(IntEnum):
    MISSING = 0
    EMPTY = 1
    """A folder or a regular file without content."""
    CONTENT = 2
    UNKNOWN = 3
    """The node cannot read or create the path."""


@dataclass(frozen=True, slots=True)
class PathState:
    """The result of a node's check of a path."""

    path_id: str = ""
    since: int = 0
    """From the order. A state that belongs to an earlier order does not count."""
    kind: PathKind = PathKind.MISSING
    is_folder: bool = False
    is_network: bool = False
    """Whether the path is on a type of filesystem that several machines can mount."""
    device: int = 0
    """Identifies the filesystem and the running kernel."""
    inode: int = 0
    error: str = ""

    @property
    def exists(self) -> bool:
        return self.kind in (PathKind.EMPTY, PathKind.CONTENT)


@dataclass(frozen=True, slots=True)
class PathOrder:
    """A path that a node must check and report."""

    path_id: str = ""
    since: int = 0
    path: str = ""
    creates: bool = False
    """Whether the node must create a folder if the path is missing."""
    data: PathState | None = None
    """What the path's home reported when it last had the data. The node checks this before it starts a task."""
    is_home: bool = False


@dataclass(frozen=True, slots=True)
class HostPathSpec:
    name: str = ""
    """The absolute path."""
    labels: frozendict[str, str] = frozendict()
    node: str = ""
    """The node that a user has chosen as the home, if any."""
    creates: bool = False
    """Whether the user allows an empty folder on that node."""


@dataclass(frozen=True, slots=True)
class HostPath:
    """A path on the nodes that services mount. The record of a folder with a home outlives its services."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: HostPathSpec = field(default_factory=HostPathSpec)
    since: int = 0
    """When the nodes were told to check the path; 0 while no service uses it."""
    is_checked: bool = False
    """Whether all nodes that were ready have reported since then."""
    is_complete: bool = False
    """Whether also the nodes that were down have reported."""
    node_id: str = ""
    """The home. Without `is_home`, a node that has had content or has created the folder."""
    hostname: str = ""
    state: PathState = field(default_factory=PathState)
    """What that node reported when it last had the data."""
    is_home: bool = False
    """Whether tasks run only on nodes that see the folder of `node_id`."""
    is_creating: bool = False
    """Whether that node must still create the folder."""
    targets: frozendict[str, str] = frozendict()
    """Maps the names of the services that last wrote the path to the targets of their mounts."""


def is_same(data: PathState, other: PathState) -> bool:
    """Return whether another node sees the same folder as the node with the data.

    A server of NFS has the folder on its own disk, with the inode number that its clients see.
    """
    if not (data.exists and other.exists):
        return False
    both_network, has_same_inode = data.is_network and other.is_network, data.inode == other.inode
    if has_same_inode and (both_network or data.device == other.device):
        return True
    if data.kind is PathKind.CONTENT and other.kind is PathKind.EMPTY:
        return False
    return both_network or (has_same_inode and (data.is_network or other.is_network))


def is_lost(before: PathState, now: PathState) -> bool:
    """Return whether a node no longer has the folder, for example because a filesystem is not mounted."""
    if not now.exists or (before.is_network and not now.is_network):
        return True
    return before.kind is PathKind.CONTENT and now.kind is PathKind.EMPTY and before.inode != now.inode
