"""Rules for the data directory of the image `postgres`, which depends on its version and on PGDATA."""

import re
from collections.abc import Iterator
from pathlib import PurePosixPath
from posixpath import normpath
from typing import NamedTuple

from core.known_software import (
    OLD_POSTGRES_FOLDER,
    POSTGRES_FOLDER,
    is_official_postgres,
    is_postgres_from_18,
    server_of,
)
from core.model import Service
from core.settings.hazards import HazardCode
from core.settings.unnamed_volumes import is_unnamed
from manager.hazards.proposal import Hazard, Proposal, service_changes, services_named
from manager.hazards.services import LEAVE_DATA, mount_targets
from manager.rules.data import DataMount, data_mounts, written_data
from manager.state.store import View

_NEW_DIRECTORY = f"{POSTGRES_FOLDER}/VERSION/docker"
_SIMILAR_FOLDERS = "/var/lib/postgres"
_VERSIONED = re.compile(rf"{POSTGRES_FOLDER}/\d+/docker/?")


def old_folder(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Refuse PostgreSQL 18 or later with a mount at the data directory of earlier versions.

    A service that has this tag and mount already stays as it is: it may run an earlier image of a moved tag.
    """
    for old, new in service_changes(view, proposal):
        image = new.spec.task.container.image
        if not (is_postgres_from_18(image) and _starts_server_on_old_folder(new)):
            continue
        if old is not None and _tagged_name(old) == _tagged_name(new) and _starts_server_on_old_folder(old):
            continue
        yield Hazard(
            HazardCode.SETTINGS,
            f"{new.spec.name} would not start: {_tagged_name(new)} is PostgreSQL 18 or later, which refuses a mount at "
            f"{OLD_POSTGRES_FOLDER}",
            refusal=f"For a new database, mount the volume at {POSTGRES_FOLDER}. For existing data, name the version "
            "that has written it, such as postgres:17",
        )


def directory_outside_mounts(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Refuse a new PGDATA that is in the container's own files, which end with each task."""
    for old, new in service_changes(view, proposal):
        if _is_in_container(new) and not (old is not None and _is_in_container(old)):
            yield Hazard(
                HazardCode.SETTINGS,
                f"{new.spec.name} would lose its data at each restart: PGDATA is not inside a mount",
                refusal="Remove PGDATA, or mount a volume at that path; a tmpfs, if the data need not last",
            )


def moved_directory(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Refuse a change after which the server looks for its data elsewhere, although it still mounts that data."""
    for old, new in _with_renames(view, proposal):
        if not (_starts_server(old) and _starts_server(new)):
            continue
        before = _place_of(view, old)
        if before is None or before.mount not in written_data(view, old) or before.mount.name in proposal.left_data:
            continue
        is_mounted = any(mount.name == before.mount.name for mount in data_mounts(view, new))
        after = _place_of(view, new)
        if is_mounted and (after is None or (after.mount.name, after.inside) != (before.mount.name, before.inside)):
            yield Hazard(
                HazardCode.HIDDEN,
                f"{new.spec.name} would not find its database in {before.mount}. To keep it, undo the change of "
                "PGDATA or of the mount",
                LEAVE_DATA.format(before.mount.name),
            )


def _with_renames(view: View, proposal: Proposal) -> Iterator[tuple[Service, Service]]:
    """Yield each service before and after the change. A new one may be the successor of any removed one."""
    removed = services_named(view, proposal.removed)
    for old, new in service_changes(view, proposal):
        yield from ((earlier, new) for earlier in ([old] if old else removed))


def unused_data(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Refuse a new server that mounts an earlier one's data beside its data directory, as after `stack rm`."""
    for old, new in service_changes(view, proposal):
        if old is not None or not _starts_server(new) or _place_of(view, new) is not None:
            continue
        mounts = written_data(view, new)
        if any(is_unnamed(mount.name) for mount in mounts):
            continue  # the earlier server had the same mistake, and its data is still there
        for mount in mounts:
            if mount.target.startswith(_SIMILAR_FOLDERS) and mount.name not in proposal.left_data:
                yield Hazard(
                    HazardCode.HIDDEN,
                    f"{new.spec.name} would start empty, and not use {mount}: mount that at {_image_volume(new)}",
                    LEAVE_DATA.format(mount.name),
                )


class _Place(NamedTuple):
    mount: DataMount
    inside: PurePosixPath
    """The data directory, relative to the whole volume or folder."""


def _place_of(view: View, service: Service) -> _Place | None:
    """Return None if the data directory is in an unnamed volume, a tmpfs or the container's own files."""
    directory = _directory_of(service)
    targets = [
        target for target in (*mount_targets(service), _image_volume(service)) if directory.is_relative_to(target)
    ]
    innermost = max(targets, key=len, default=None)
    for mount in data_mounts(view, service):
        if mount.target == innermost:
            return _Place(mount, mount.subpath / directory.relative_to(innermost))
    return None


def _is_in_container(service: Service) -> bool:
    places = (*mount_targets(service), _image_volume(service))
    return _starts_server(service) and not any(map(_directory_of(service).is_relative_to, places))


def _directory_of(service: Service) -> PurePosixPath:
    """Return the data directory. Those of the versions from 18 on count as one, since the image checks them itself."""
    is_old = _image_volume(service) == OLD_POSTGRES_FOLDER
    directory = _own_directory(service) or (OLD_POSTGRES_FOLDER if is_old else _NEW_DIRECTORY)
    return PurePosixPath(_NEW_DIRECTORY if _VERSIONED.fullmatch(directory) else normpath(directory))


def _image_volume(service: Service) -> str:
    """Return the path of the image's own volume. A name without a version may be of any, so the mount decides."""
    image = service.spec.task.container.image
    targets = mount_targets(service)
    if re.search(r"postgres:\d", image):
        return POSTGRES_FOLDER if is_postgres_from_18(image) else OLD_POSTGRES_FOLDER
    return OLD_POSTGRES_FOLDER if OLD_POSTGRES_FOLDER in targets else POSTGRES_FOLDER


def _own_directory(service: Service) -> str:
    variables = dict(item.split("=", 1) for item in service.spec.task.container.env if "=" in item)
    return variables.get("PGDATA", "")


def _starts_server(service: Service) -> bool:
    """Return whether the image's own entrypoint starts the server."""
    container = service.spec.task.container
    is_server = not container.command and server_of(container.image, container.args) is not None
    return is_server and is_official_postgres(container.image)


def _starts_server_on_old_folder(service: Service) -> bool:
    """Return whether the server starts with its default directory, and finds the old mount."""
    return _starts_server(service) and not _own_directory(service) and OLD_POSTGRES_FOLDER in mount_targets(service)


def _tagged_name(service: Service) -> str:
    name = service.spec.task.container.image.partition("@")[0]
    return name.removesuffix(":latest")
