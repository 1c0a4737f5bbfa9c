"""Rules for changes after which a well-known database would not start, or not find its data."""

from collections.abc import Iterator

from core.known_software import OLD_POSTGRES_FOLDER, POSTGRES_FOLDER, data_flags_of, is_postgres_from_18
from core.model import ContainerSpec, Service, Volume
from core.settings.hazards import HazardCode
from manager.hazards.proposal import Hazard, Proposal, service_changes, services_named
from manager.hazards.services import LEAVE_DATA
from manager.rules import postgres
from manager.rules.data import DataMount, data_mounts, written_data
from manager.rules.databases import holds_database
from manager.state.store import View


def old_folder(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Refuse PostgreSQL 18 or later with a mount at the data directory of earlier versions.

    A service that has this tag and mount already stays as it is: it may run an earlier image of a moved tag.
    """
    for old, new in service_changes(view, proposal):
        before, after = _container(old), _container(new)
        if not (is_postgres_from_18(after.image) and postgres.starts_server_on_old_folder(after)):
            continue
        if _tagged_name(before) == _tagged_name(after) and postgres.starts_server_on_old_folder(before):
            continue
        yield Hazard(
            HazardCode.SETTINGS,
            f"{new.spec.name} would not start: {_tagged_name(after)} is PostgreSQL 18 or later, which refuses a mount "
            f"at {OLD_POSTGRES_FOLDER}",
            refusal=f"For a new database, mount the volume at {POSTGRES_FOLDER}. For existing data, name the version "
            "that has written it, such as postgres:17",
        )


def directory_outside_mounts(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Refuse a new PGDATA that is in the container's own files, which end with each task."""
    for old, new in service_changes(view, proposal):
        if postgres.is_in_container(_container(new)) and not postgres.is_in_container(_container(old)):
            yield Hazard(
                HazardCode.SETTINGS,
                f"{new.spec.name} would lose its data at each restart: PGDATA is not inside a mount",
                refusal="Remove PGDATA, or mount a volume at that path; a tmpfs, if the data need not last",
            )


def moved_directory(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Refuse a change after which PostgreSQL looks for its data elsewhere, although it still mounts that data."""
    removed = services_named(view, proposal.removed)
    for old, new in service_changes(view, proposal):
        if not postgres.starts_server(_container(new)):
            continue
        place = postgres.place_of(_container(new))
        for mount in written_data(view, new):
            earlier = _directory_in(view, mount, [old] if old else removed)
            if old is None and not earlier:
                earlier = (view.named(Volume, mount.name) or Volume()).database_directory
            is_found = place is not None and (place.target, place.inside) == (mount.target, earlier)
            if earlier and not is_found and mount.name not in proposal.left_data:
                yield Hazard(
                    HazardCode.HIDDEN,
                    f"{new.spec.name} would not find its database in {mount}. To keep it, undo the change of "
                    "PGDATA or of the mount",
                    LEAVE_DATA.format(mount.name),
                )


def _directory_in(view: View, mount: DataMount, services: list[Service]) -> str:
    """Return the data directory that one of the services has inside this volume or folder; empty if none has."""
    for service in services:
        place = postgres.place_of(_container(service))
        targets = (other.target for other in data_mounts(view, service) if other.name == mount.name)
        if place is not None and place.target in targets:
            return place.inside
    return ""


def changed_data_flags(view: View, proposal: Proposal) -> Iterator[Hazard]:
    """Refuse a change of the flags that tell a server from which files to load its data."""
    for old, new in service_changes(view, proposal):
        before, after = _data_flags(_container(old)), _data_flags(_container(new))
        changed = [flag for flag in before.keys() & after.keys() if before[flag] != after[flag]]
        if not changed:
            continue
        for mount in written_data(view, new):
            if holds_database(_container(new), mount.target) and mount.name not in proposal.left_data:
                yield Hazard(
                    HazardCode.HIDDEN,
                    f"after the change of {min(changed)}, {new.spec.name} may start without the data in {mount}, and "
                    "overwrite it. First let the running server write its data as the new flag expects, for example "
                    "with `redis-cli config set`",
                    f"Then add `--leave-data {mount.name}`",
                )


def _data_flags(container: ContainerSpec) -> dict[str, str]:
    return data_flags_of(container.image, container.command + container.args)


def _container(service: Service | None) -> ContainerSpec:
    return service.spec.task.container if service is not None else ContainerSpec()


def _tagged_name(container: ContainerSpec) -> str:
    return container.image.partition("@")[0].removesuffix(":latest")
