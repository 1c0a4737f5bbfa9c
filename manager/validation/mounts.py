"""Validation of a container's mounts."""

from collections.abc import Iterable
from posixpath import isabs, normpath

from core.docker.images import CLUSTER_REGISTRY, is_cluster_image, is_digest, split_reference
from core.errors import InvalidArgument
from core.model import Mount, MountType
from core.settings.unnamed_volumes import is_unnamed
from core.settings.volumes import NAME, check_labels, is_name
from manager.validation.checks import check_count

_PROPAGATIONS = ("", "private", "rprivate", "shared", "rshared", "slave", "rslave")
_CONSISTENCIES = ("", "default", "consistent", "cached", "delegated")


def validate_mounts(mounts: Iterable[Mount]) -> None:
    targets: set[str] = set()
    for mount in mounts:
        if not isabs(mount.target) and not _is_template(mount.target):
            raise InvalidArgument(f"invalid mount target, must be an absolute path: {mount.target!r}")
        target = normpath(mount.target)
        if target in targets:
            raise InvalidArgument(f"ContainerSpec: duplicate mount point: {mount.target}")
        targets.add(target)
        _validate_options(mount)
        _validate_project_path(mount)
        _VALIDATE_SOURCE[mount.type](mount)


def _validate_options(mount: Mount) -> None:
    kind = mount.type.name.lower()
    given = {MountType.BIND: mount.bind, MountType.VOLUME: mount.volume, MountType.TMPFS: mount.tmpfs}
    for other, options in given.items():
        if options is not None and other is not mount.type:
            raise InvalidArgument(f"mount {mount.target}: {other.name.lower()} options are not valid for type {kind}")
    if mount.consistency not in _CONSISTENCIES:
        raise InvalidArgument(f"mount {mount.target}: unknown consistency {mount.consistency!r}")


def _validate_project_path(mount: Mount) -> None:
    if mount.files and not (is_cluster_image(mount.files) and is_digest(split_reference(mount.files)[2])):
        raise InvalidArgument(f"mount {mount.target}: Files must be like {CLUSTER_REGISTRY}/NAME@sha256:DIGEST")
    if not mount.project_path and not mount.files:
        return
    is_copy = mount.type is MountType.BIND and mount.files
    is_volume = mount.volume is not None and is_name(mount.source) and not mount.volume.driver_options
    if not mount.project_path or not (is_copy or is_volume):
        raise InvalidArgument(
            f"mount {mount.target}: ProjectPath is needed for Files, and is valid only for a bind mount with Files, "
            "or for a named volume with VolumeOptions but without driver options"
        )


def _is_template(text: str) -> bool:
    """Return whether the text has a template. The final text is known only on the task's node."""
    return "{{" in text


def _validate_bind(mount: Mount) -> None:
    if not isabs(mount.source) and not _is_template(mount.source):
        raise InvalidArgument(f"invalid bind mount source, must be an absolute path: {mount.source!r}")
    if mount.bind is not None and mount.bind.propagation not in _PROPAGATIONS:
        raise InvalidArgument(f"mount {mount.target}: unknown propagation {mount.bind.propagation!r}")
    if mount.bind is not None and mount.bind.selinux:
        if mount.bind.selinux not in ("z", "Z"):
            raise InvalidArgument(f"mount {mount.target}: unknown SELinux option {mount.bind.selinux!r}: write z or Z")
        if mount.bind.non_recursive:
            raise InvalidArgument(f"mount {mount.target}: the engine relabels only recursive mounts: remove z or Z")


def _validate_volume(mount: Mount) -> None:
    """Check a volume mount. Without a source, it is an anonymous volume."""
    if isabs(mount.source):
        raise InvalidArgument(f"invalid volume mount source, must not be an absolute path: {mount.source}")
    if mount.volume is not None:
        check_labels(mount.volume.labels)
    subpath = mount.volume.subpath if mount.volume is not None else ""
    if isabs(subpath) or ".." in subpath.split("/"):
        raise InvalidArgument(f"mount {mount.target}: the subpath {subpath!r} must be a relative path without '..'")
    if is_unnamed(mount.source):
        raise InvalidArgument(
            f"{mount.source} is an unnamed volume, which only its own service gets. To mount its data, stop that "
            f"service, and give it a name with `pyswarm volume adopt NAME --node NODE --copy {mount.source}`"
        )
    if mount.source and not _is_template(mount.source) and not NAME.fullmatch(mount.source):
        raise InvalidArgument(f"{mount.source!r} is not a valid volume name: use letters, digits, '_', '.' and '-'")


def _validate_tmpfs(mount: Mount) -> None:
    if mount.source:
        raise InvalidArgument(f"invalid tmpfs source, source must be empty: {mount.source!r}")
    if mount.tmpfs is not None:
        check_count(f"the size of the tmpfs at {mount.target}", mount.tmpfs.size_bytes)
        check_count(f"the mode of the tmpfs at {mount.target}", mount.tmpfs.mode)


_VALIDATE_SOURCE = {
    MountType.BIND: _validate_bind,
    MountType.VOLUME: _validate_volume,
    MountType.TMPFS: _validate_tmpfs,
}
