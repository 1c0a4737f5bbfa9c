"""Builds the mounts of an OCI configuration. The runtime resolves their targets inside the container's root."""

import posixpath
from collections.abc import Iterable, Iterator
from pathlib import PurePath
from typing import Any

from core.model import BindOptions, ContainerSpec, Mount, MountType, RunOptions, TmpfsOptions
from worker.executor.native.confinement.facts import Found, Host, Place, Source
from worker.executor.native.confinement.process import INIT_PATH, has_init
from worker.executor.native.confinement.security import Security
from worker.task_errors import TaskError

NETWORK_FILES = ("/etc/hosts", "/etc/hostname", "/etc/resolv.conf")
SHM, _SHM_SIZE = "/dev/shm", 64 * 2**20  # noqa: S108
_RESTRICTED = ("nosuid", "noexec", "nodev")
_RECURSIVELY_READ_ONLY_SINCE = (5, 12)
_TMPFS_FLAGS = (
    ("ro", "rw"),
    ("sync", "async"),
    ("dirsync",),
    ("private", "rprivate", "shared", "rshared", "slave", "rslave"),
    *((flag, f"no{flag}") for flag in ("suid", "dev", "exec", "mand", "atime", "diratime", "relatime", "strictatime")),
)
"""Flags in one group exclude each other."""
_TMPFS_VALUES = ("size", "mode", "uid", "gid", "nr_inodes", "nr_blocks", "mpol")


def mounts_of(spec: ContainerSpec, security: Security, host: Host, place: Place, found: Found) -> list[dict[str, Any]]:
    """Return the mounts, each after those that contain it. Raises TaskError."""
    own: dict[str, dict[str, Any]] = {}
    for mount in _task_mounts(spec, host, place, found):
        if own.setdefault(mount["destination"], mount) is not mount:
            raise TaskError(f"duplicate mount point {mount['destination']}: give each mount its own target")
    for target, folder in place.volumes.items():
        own.setdefault(_target(target), _bind(folder, target, False))
    for source, target, read_only in place.binds:
        is_read_only = read_only or (spec.read_only and target in NETWORK_FILES)
        own.setdefault(_target(target), _bind(source, target, is_read_only, "rprivate"))
    system = [
        mount
        for mount in _system_mounts(spec, security, place, found)
        if mount["destination"] not in own and not ("/dev" in own and mount["destination"].startswith("/dev/"))
    ]
    return system + sorted(own.values(), key=lambda mount: mount["destination"].count("/"))


def root_propagation(mounts: Iterable[dict[str, Any]]) -> str:
    """Return the propagation that the container's root needs for these mounts; empty for the runtime's default."""
    options = {option for mount in mounts if mount["type"] == "bind" for option in mount["options"]}
    return "shared" if options & {"shared", "rshared"} else "rslave" if options & {"slave", "rslave"} else ""


def shm_options(options: RunOptions) -> str:
    return f"mode=1777,size={options.shm_size or _SHM_SIZE}"


def _system_mounts(spec: ContainerSpec, security: Security, place: Place, found: Found) -> Iterator[dict[str, Any]]:
    options = spec.run_options or RunOptions()
    yield _mount("/proc", "proc", "proc", *_RESTRICTED)
    yield _mount("/dev", "tmpfs", "tmpfs", "nosuid", "strictatime", "mode=755", "size=65536k")
    terminals = ("newinstance", "ptmxmode=0666", "mode=0620", "gid=5")
    yield _mount("/dev/pts", "devpts", "devpts", "nosuid", "noexec", *terminals)
    yield _mount("/sys", "sysfs", "sysfs", *_RESTRICTED, *(() if options.privileged else ("ro",)))
    yield _mount("/sys/fs/cgroup", "cgroup", "cgroup", *_RESTRICTED, *(() if security.writable_cgroups else ("ro",)))
    yield _mount("/dev/mqueue", "mqueue", "mqueue", *_RESTRICTED)
    if shm := place.shm or (SHM if options.ipc == "host" else ""):
        yield _mount(SHM, "bind", shm, "rbind", "rprivate")
    elif options.ipc != "none":
        yield _mount(SHM, "tmpfs", "shm", *_RESTRICTED, *shm_options(options).split(","))
    if has_init(spec):
        yield _mount(INIT_PATH, "bind", found.init, "bind", "ro")


def _task_mounts(spec: ContainerSpec, host: Host, place: Place, found: Found) -> Iterator[dict[str, Any]]:
    volumes = {_target(target): folder for target, folder in place.volumes.items()}
    for mount in spec.mounts:
        if mount.type == MountType.VOLUME:
            yield _bind(volumes[_target(mount.target)], mount.target, mount.read_only)
        elif mount.type == MountType.BIND:
            yield _host_path(mount, found.sources[mount.source], host, place)
        else:
            tmpfs = mount.tmpfs or TmpfsOptions()
            settings = {"ro": mount.read_only, f"mode={tmpfs.mode:o}": tmpfs.mode}
            settings[f"size={tmpfs.size_bytes}"] = tmpfs.size_bytes
            yield _tmpfs(mount.target, [*filter(settings.get, settings), *tmpfs.options])
    for text in (spec.run_options or RunOptions()).tmpfs:
        target, _, options = text.partition(":")
        yield _tmpfs(target, options.split(","))


def _host_path(mount: Mount, source: Source, host: Host, place: Place) -> dict[str, Any]:
    options = [_propagation(mount, source.propagation, place)]
    if mount.read_only and source.is_folder and host.kernel >= _RECURSIVELY_READ_ONLY_SINCE:
        options.append("rro")  # for the mounts inside it; crun 1.8 refuses this option for a file
    kind = "bind" if mount.bind and mount.bind.non_recursive else "rbind"
    return _bind(mount.source, mount.target, mount.read_only, *options, kind=kind)


def _propagation(mount: Mount, possible: str, place: Place) -> str:
    wanted = (mount.bind or BindOptions()).propagation
    if not wanted:
        # A private copy of the folder with the containers' roots would keep other containers' mounts in use.
        return "rslave" if possible != "private" and place.rootfs.is_relative_to(mount.source) else "rprivate"
    if (wanted.endswith("shared") and possible != "shared") or (wanted.endswith("slave") and possible == "private"):
        raise TaskError(
            f"mount {mount.target}: {mount.source} is not on a shared mount, which the propagation {wanted} needs: "
            "run `mount --make-shared` for its file system"
        )
    return wanted


def _bind(source: PurePath | str, target: str, read_only: bool, *options: str, kind: str = "rbind") -> dict[str, Any]:
    return _mount(_target(target), "bind", str(source), kind, *(["ro"] if read_only else []), *options)


def _tmpfs(target: str, given: Iterable[str]) -> dict[str, Any]:
    last: dict[object, str] = {}
    for option in (*_RESTRICTED, "rprivate", *given):
        key, has_value, _ = option.partition("=")
        if group := next((flags for flags in _TMPFS_FLAGS if option in flags), None):
            last[group] = option
        elif has_value and key in _TMPFS_VALUES and "," not in option:
            last[key] = option
        elif option not in ("", "defaults"):
            raise TaskError(f"mount {target}: invalid tmpfs option {option}: see tmpfs(5) for the options")
    return _mount(_target(target), "tmpfs", "tmpfs", *last.values())


def _target(path: str) -> str:
    target = posixpath.normpath("/" + path.lstrip("/"))
    if target == "/" or "\0" in target:
        raise TaskError(f"invalid mount target {path!r}: give a path below /")
    return target


def _mount(target: str, kind: str, source: str, *options: str) -> dict[str, Any]:
    return {"destination": target, "type": kind, "source": source, "options": list(options)}
