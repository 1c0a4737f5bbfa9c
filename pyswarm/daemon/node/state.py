"""The state folder, which holds all that a node needs after a reboot.

node.json        the arguments of `init` or `join`
interfaces.json  the network interface of each IP address
machine.json     the hardware on which the node has last started, and whether it is a clone
epoch.json       the cluster's last recovery that the node knows of, and whether it has replaced the node
certificates/    the node's certificate and key, and the cluster's root certificate
tunnel.key       the private key for encrypted networks
raft/            a manager's Raft log and snapshots
audit/           a manager's audit trail
usage.db         a manager's copy of the last day's usage
worker.db        the tasks assigned to this node
mounts/          the tasks' secrets and configs, in memory file systems
mount-points/    the mount points of the disks on which tasks have had their paths
files/           the tasks' files of projects, unpacked
subpaths/        parts of volumes, mounted for tasks
blobs/           the blobs of the cluster's images
builds/          the pieces of build contexts, the folder of the running build, and the times of earlier ones
pulls/           which of the engine's images pyswarm has pulled
cluster-backup/  the files of a backup of the cluster, while it is made or restored
execs/           the ids of commands that users of other nodes run in containers here
hooks/           which of the tasks' post_start and pre_stop hooks have run
paused/          the ids of containers that are paused for a backup
restic-cache/    restic's cache of backup repositories
native/          the native executor's containers, images and volumes; it stays when the node leaves
native.sock      where the native executor answers calls about containers
layers-*.json    the layers of images that are synced to disk, for each executor
first-copy.json  the volumes that the engine fills from an image, until they are synced
relay.sock       the control socket of the relay, which serves published ports
relay.foreign    the published ports that stay free for other programs
bulk.sock        receives connections for bulk data from the relay
sockets/         the sockets of pyswarm's APIs that tasks have mounted
lock             locked by the daemon that uses the folder
"""

import fcntl
import json
import os
import shutil
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from fnmatch import fnmatch
from pathlib import Path

from core.errors import LEAVE_DELETES, FailedPrecondition
from core.files import make_private_folder, replace_private_file, sync_folder
from pyswarm.daemon.config import NATIVE_SOCKET
lazy from pyswarm.daemon.node.task_sockets import SocketHolders

NODE_FILE = "node.json"
LOCK = "lock"
_INTERFACES_FILE = "interfaces.json"
_SUBPATHS = "subpaths"
_NATIVE = "native"
_OURS = (
    NODE_FILE,
    "layers-*",
    "first-copy.json*",
    f"{NODE_FILE}.new",
    f"{_INTERFACES_FILE}*",
    "machine.json*",
    "epoch.json*",
    "certificates",
    "tunnel.key*",
    "raft",
    "raft.new",
    "audit",
    "usage.db*",
    "relay.sock",
    "relay.foreign*",
    "bulk.sock",
    "worker.db*",
    "mounts",
    "mount-points",
    "files",
    _SUBPATHS,
    "blobs",
    "builds",
    "pulls",
    "cluster-backup",
    "execs",
    "hooks",
    "paused",
    "restic-cache",
    _NATIVE,
    NATIVE_SOCKET,
    "sockets",
    LOCK,
)
FORMAT = 1
"""The folder's format, except for the Raft log, which has its own. After a change that earlier versions cannot read,
increment this number, and write it to node.json as `format`. The first format is not written, because the first release
refuses the field."""
DEFAULT_STATE_DIR = Path("/var/lib/pyswarm")


@dataclass(frozen=True)
class Membership:
    """The arguments of `init` or `join`. Interfaces are stored by name, because their addresses may change."""

    advertise: str
    listen: str
    managers: tuple[str, ...] = ()
    """The managers' addresses (host:port) that `join` received."""
    data_path: str = ""
    """The address or interface for VXLAN packets; if empty, the advertised address."""


class FolderInUse(FailedPrecondition):
    """Another daemon uses the state folder."""


class StateDir:
    """The state folder, locked until `close`.

    Raises FolderInUse if another daemon uses the folder, and FailedPrecondition if it holds files of other programs.
    """

    def __init__(self, path: Path) -> None:
        _check_no_foreign_files(path)
        make_private_folder(path)
        self.path = path
        self.certificates = path / "certificates"
        self.machine = path / "machine.json"
        self.epoch = path / "epoch.json"
        self.tunnel_key = path / "tunnel.key"
        self.raft = path / "raft"
        self.audit = path / "audit"
        self.usage_database = path / "usage.db"
        self.worker_database = path / "worker.db"
        self.mounts = path / "mounts"
        self.mount_points = path / "mount-points"
        self.project_files = path / "files"
        self.subpaths = path / _SUBPATHS
        self.blobs = path / "blobs"
        self.builds = path / "builds"
        self.pulls = path / "pulls"
        self.cluster_backup = path / "cluster-backup"
        self.execs = path / "execs"
        self.hooks = path / "hooks"
        self.paused = path / "paused"
        self.first_copy = path / "first-copy.json"
        self.restic_cache = path / "restic-cache"
        self.native = path / _NATIVE
        self.relay_socket = path / "relay.sock"
        self.sockets = SocketHolders(path / "sockets")
        self._node = path / NODE_FILE
        self._interfaces = path / _INTERFACES_FILE
        self._lock = os.open(path / LOCK, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(self._lock)
            raise FolderInUse(
                f"another pyswarm daemon uses {path}; stop it, or choose another folder with --state-dir"
            ) from None

    def synced_layers(self, executor: str) -> Path:
        return self.path / f"layers-{executor}.json"

    def load(self) -> Membership | None:
        """Return the saved membership, if any.

        Raises FailedPrecondition if node.json is damaged, or if a newer version has written the folder.
        """
        try:
            fields = dict(json.loads(self._node.read_text()))
            if fields.pop("format", FORMAT) > FORMAT:
                raise FailedPrecondition(f"a newer version of pyswarm wrote {self.path}: install that version again")
            return Membership(**{**fields, "managers": tuple(fields["managers"])})
        except FileNotFoundError:
            return None
        except (ValueError, TypeError, KeyError) as error:
            raise FailedPrecondition(
                f"{self._node} is damaged ({error}); run `pyswarm leave --force`, then join again. {LEAVE_DELETES}"
            ) from None

    def save(self, membership: Membership) -> None:
        """Save `membership` durably. Raises OSError."""
        replace_private_file(self._node, json.dumps(asdict(membership)).encode())

    def interfaces(self) -> dict[str, str]:
        """Return the saved interface name of each IP address; empty if the file is missing or damaged."""
        try:
            return {str(address): str(name) for address, name in json.loads(self._interfaces.read_text()).items()}
        except OSError, ValueError, AttributeError:
            return {}

    def save_interfaces(self, interfaces: Mapping[str, str]) -> None:
        """Save the interface name of each IP address. Raises OSError."""
        replace_private_file(self._interfaces, json.dumps(dict(interfaces)).encode())

    def wipe(self) -> None:
        """Delete all of pyswarm's files, except the lock, mounted file systems, and those of the native executor."""
        self._node.unlink(missing_ok=True)
        for entry in self.path.iterdir():
            if entry.name in (LOCK, _SUBPATHS, _NATIVE, NATIVE_SOCKET) or not _is_ours(entry):
                continue
            if entry.is_dir():
                shutil.rmtree(entry, ignore_errors=entry == self.mounts)
            else:
                entry.unlink(missing_ok=True)  # the relay or the database may delete its own files first
        sync_folder(self.path)

    def wipe_raft(self) -> None:
        if self.raft.exists():
            shutil.rmtree(self.raft)

    def close(self) -> None:
        os.close(self._lock)


def _is_ours(entry: Path) -> bool:
    return any(fnmatch(entry.name, pattern) for pattern in _OURS)


def _check_no_foreign_files(path: Path) -> None:
    """Raise FailedPrecondition if other programs use the folder.

    pyswarm makes the folder private, so these programs would lose access to it.
    """
    if not path.is_dir() or (path / LOCK).exists():
        return
    if any(not _is_ours(entry) and entry.name != "lost+found" for entry in path.iterdir()):
        raise FailedPrecondition(f"{path} holds files of other programs: choose an empty folder with --state-dir")
