"""Finds the namespaces, files and mounts that a sidecar gets from its main container."""

import os
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from pathlib import Path

from core.model import Mount, MountType
from core.settings.sidecars import IPC, PID, VOLUMES_READ_ONLY
from worker.executor.containers import NewContainer
from worker.executor.native.confinement.mounts import NETWORK_FILES, SHM
from worker.executor.native.container import NativeContainer
from worker.executor.native.network.devices import path_of
from worker.executor.native.network.tasks import Connection
from worker.executor.native.volumes.tasks import volume_mounts
from worker.executor.sharing import is_inherited, normal_target, shares
from worker.task_errors import TaskError

_MAIN_ENDED = "its main container does not run"


@dataclass(frozen=True, slots=True)
class Joined:
    """The parts of its main container that a sidecar shares, except the network."""

    namespaces: Mapping[str, Path] = field(default_factory=dict)
    """By their types, `pid` and `ipc`."""
    volumes: Mapping[str, Path] = field(default_factory=dict)
    """The host's folders, by their targets."""
    shm: str = ""
    """The host's folder that the main container has at /dev/shm."""


def inherited_mounts(new: NewContainer, main: NativeContainer) -> tuple[Mount, ...]:
    """Return the main container's volumes and bind mounts that the sidecar `new` gets."""
    spec = main.task.spec.container
    binds = (mount for mount in spec.mounts if mount.type == MountType.BIND)
    mounts = (*volume_mounts(spec, main.record.image_config), *binds)
    return tuple(
        replace(mount, read_only=mount.read_only or shares(new.task, VOLUMES_READ_ONLY))
        for mount in mounts
        if is_inherited(new, mount.source, mount.target)
    )


def joined(sidecar: NativeContainer, main: NativeContainer | None, opened: ExitStack) -> Joined:
    """Return what the sidecar joins. The namespaces' paths are valid until `opened` closes. Raises TaskError."""
    if main is None or not main.is_running:
        raise TaskError(_MAIN_ENDED)
    mounts = {mount["destination"]: mount for mount in main.config()["mounts"]}
    targets = [normal_target(mount.target) for mount in sidecar.record.inherited if mount.type == MountType.VOLUME]
    found = Joined(
        namespaces={part: _namespace(main, part, opened) for part in (PID, IPC) if shares(sidecar.task, part)},
        volumes={target: Path(mounts[target]["source"]) for target in targets},
    )
    if not shares(sidecar.task, IPC):
        return found
    if mounts.get(SHM, {}).get("type") != "bind":
        raise TaskError(f"its main container has a {SHM} that cannot be shared: remove its mount or `ipc: none`")
    return replace(found, shm=mounts[SHM]["source"])


def joined_network(main: NativeContainer) -> Connection:
    """Return the main container's network namespace and files, without its address and ports. Raises TaskError."""
    with ExitStack() as opened:
        namespace = None if "host" in main.task.spec.node_networks else _namespace(main, "net", opened)
        binds = tuple((main.folder.path / Path(target).name, target, False) for target in NETWORK_FILES)
        return Connection(namespace, binds, "", (), (), opened.pop_all())


def _namespace(main: NativeContainer, kind: str, opened: ExitStack) -> Path:
    """Open a namespace of the main process. A path with its pid could later lead to another process."""
    process = main.state.process
    if process is None:
        raise TaskError(_MAIN_ENDED)
    try:
        descriptor = os.open(f"/proc/{process.pid}/ns/{kind}", os.O_RDONLY | os.O_CLOEXEC)
    except FileNotFoundError, ProcessLookupError:
        raise TaskError(_MAIN_ENDED) from None
    opened.callback(os.close, descriptor)
    if process != process.of(process.pid):
        raise TaskError(_MAIN_ENDED)
    return path_of(descriptor)
