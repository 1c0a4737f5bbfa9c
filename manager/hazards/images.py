"""Rules for mounts with which a well-known image refuses to start."""

from collections.abc import Iterator

from core.known_software import OLD_POSTGRES_FOLDER, POSTGRES_FOLDER, is_postgres_from_18
from core.model import Service
from core.settings.hazards import HazardCode
from manager.hazards.proposal import Hazard, Proposal, service_changes
from manager.hazards.services import mount_targets
from manager.state.store import View


def old_postgres_folder(view: View, proposal: Proposal) -> Iterator[Hazard]:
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


def _starts_server_on_old_folder(service: Service) -> bool:
    """Return whether the image's entrypoint starts the server with its default directory, and finds the old mount."""
    container = service.spec.task.container
    program = container.args[0] if container.args else "postgres"
    is_server = not container.command and (program == "postgres" or program.startswith("-"))
    has_own_directory = any(variable.startswith("PGDATA=") for variable in container.env)
    return is_server and not has_own_directory and OLD_POSTGRES_FOLDER in mount_targets(service)


def _tagged_name(service: Service) -> str:
    name = service.spec.task.container.image.partition("@")[0]
    return name.removesuffix(":latest")
