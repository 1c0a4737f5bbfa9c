"""Rules for settings with which the image `postgres` would not start, or keep its data in the container."""

from collections.abc import Iterator

from core.known_software import OLD_POSTGRES_FOLDER, POSTGRES_FOLDER, is_postgres_from_18
from core.model import ContainerSpec, Service
from core.settings.hazards import HazardCode
from manager.hazards.proposal import Hazard, Proposal, service_changes
from manager.rules import postgres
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


def _container(service: Service | None) -> ContainerSpec:
    return service.spec.task.container if service is not None else ContainerSpec()


def _tagged_name(container: ContainerSpec) -> str:
    return container.image.partition("@")[0].removesuffix(":latest")
