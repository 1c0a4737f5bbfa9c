"""Finds the data directory of the image `postgres`, which depends on its version and on PGDATA."""

import re
from pathlib import PurePosixPath
from posixpath import normpath

from core.known_software import (
    OLD_POSTGRES_FOLDER,
    POSTGRES_FOLDER,
    is_official_postgres,
    is_postgres_from_18,
    server_of,
)
from core.model import ContainerSpec
from manager.rules.mounts import mount_targets

_NEW_DIRECTORY = f"{POSTGRES_FOLDER}/VERSION/docker"
_VERSIONED = re.compile(rf"{POSTGRES_FOLDER}/\d+/docker/?")


def is_in_container(container: ContainerSpec) -> bool:
    """Return whether the server's data directory is in the container's own files."""
    is_mounted = any(map(directory_of(container).is_relative_to, volume_targets(container)))
    return starts_server(container) and not is_mounted


def starts_server(container: ContainerSpec) -> bool:
    """Return whether the image's own entrypoint starts the server."""
    is_server = not container.command and server_of(container.image, container.args) is not None
    return is_server and is_official_postgres(container.image)


def starts_server_on_old_folder(container: ContainerSpec) -> bool:
    """Return whether the server starts with its default directory, and finds the mount of the versions before 18."""
    has_old_mount = OLD_POSTGRES_FOLDER in mount_targets(container)
    return starts_server(container) and not _own_directory(container) and has_old_mount


def volume_targets(container: ContainerSpec) -> set[str]:
    """Return the targets of the container's mounts, and that of the image's own volume."""
    return {*mount_targets(container), _image_volume(container)}


def directory_of(container: ContainerSpec) -> PurePosixPath:
    """Return the data directory. Those of the versions from 18 on count as one, since the image checks them itself."""
    is_old = _image_volume(container) == OLD_POSTGRES_FOLDER
    directory = _own_directory(container) or (OLD_POSTGRES_FOLDER if is_old else _NEW_DIRECTORY)
    return PurePosixPath(_NEW_DIRECTORY if _VERSIONED.fullmatch(directory) else normpath(directory))


def _image_volume(container: ContainerSpec) -> str:
    """Return the path of the image's own volume. A name without a version may be of any, so the mount decides."""
    if re.search(r"postgres:\d", container.image):
        return POSTGRES_FOLDER if is_postgres_from_18(container.image) else OLD_POSTGRES_FOLDER
    return OLD_POSTGRES_FOLDER if OLD_POSTGRES_FOLDER in mount_targets(container) else POSTGRES_FOLDER


def _own_directory(container: ContainerSpec) -> str:
    variables = dict(item.split("=", 1) for item in container.env if "=" in item)
    return variables.get("PGDATA", "")
