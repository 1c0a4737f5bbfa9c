"""Recognizes the data directories of well-known databases."""

from pathlib import PurePosixPath
from posixpath import normpath

from core.known_software import FOLDER_VARIABLES, is_data_directory, is_store
from core.model import ContainerSpec, MountType


def holds_database(container: ContainerSpec, target: str) -> bool:
    """Return whether all replicas keep a database in the same directory of the mount at `target`."""
    variables = dict(item.split("=", 1) for item in container.env if "=" in item)
    directory = PurePosixPath(next(filter(None, map(variables.get, FOLDER_VARIABLES)), ""))
    if not directory.is_relative_to(target):
        return is_data_directory(target, container.image)
    if ".Task." in str(directory):  # a template gives each replica its own directory
        return False
    parents = [PurePosixPath(mount.target) for mount in container.mounts if directory.is_relative_to(mount.target)]
    innermost = max(parents, default=None)
    return innermost == PurePosixPath(target)


def is_database(container: ContainerSpec) -> bool:
    """Return whether the image or a mount is that of a well-known database or queue."""
    return is_store(container.image, ()) or any(holds_database(container, mount.target) for mount in container.mounts)


def shares_database_volume(container: ContainerSpec) -> bool:
    """Return whether all replicas mount a database's directory from a volume of the same name."""
    volumes = (mount for mount in container.mounts if mount.type is MountType.VOLUME and not mount.read_only)
    shared = (mount for mount in volumes if mount.source and ".Task." not in mount.source)
    return any(holds_database(container, normpath(mount.target)) for mount in shared)
