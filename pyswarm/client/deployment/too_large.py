"""Says what a stack that is too large for a release loses, before any of its services changes."""

from collections.abc import Mapping

from core.settings.volumes import BACKUP_ON_MIGRATION, settings_of
from pyswarm.client.connection import Client
from pyswarm.client.deployment.desired import DesiredStack
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.releases import NOTHING_CHANGED
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.safe_defaults import volume_labels
from pyswarm.client.deployment.side_effects import restarted_services
from pyswarm.client.errors import OperationFailed
from pyswarm.client.inputs.mounts import named_volumes
from pyswarm.client.lookups import network_names
from pyswarm.client.stopping import is_job
from pyswarm.client.volumes import VOLUMES
from pyswarm.client.workloads import migrations_in
from pyswarm.common import api


def check_migrations(
    client: Client,
    desired: DesiredStack,
    existing: Mapping[str, api.Service],
    options: DeployOptions,
    reporter: Reporter,
) -> None:
    """Warn of the migrations for which no update will wait, and offer to cancel.

    Raise OperationFailed if the user cancels, or if a volume needs a backup before them.
    """
    names = _due_migrations(client, desired, existing)
    if not names:
        return
    if volume := _volume_to_back_up(client, desired):
        raise OperationFailed(
            f"cannot back up volume {volume} before the migration: this needs a release, and the stack is too large. "
            f"To deploy without this backup, set the label {BACKUP_ON_MIGRATION} to false"
        )
    if not any(spec["Name"] in existing and spec["Name"] not in names for spec in desired.services):
        return  # new services wait for their dependencies even without a release
    reporter.warn(
        f"! new versions can start before the end of {', '.join(names)}, and even after a failure. To keep the order, "
        f"first deploy with `--detach=false {' '.join(names)}`"
    )
    if options.ask is None or options.rollback_on_failure is not None:
        return
    if options.ask("No update will wait for the migration. Cancel the deployment?"):
        raise OperationFailed(
            f"{NOTHING_CHANGED} To deploy without this question, add --rollback-on-failure, or the same with =false."
        )


def _due_migrations(client: Client, desired: DesiredStack, existing: Mapping[str, api.Service]) -> list[str]:
    restarted = {spec["Name"] for spec in restarted_services(client, desired, existing, network_names(client))}
    new_or_jobs = {spec["Name"] for spec in desired.services if spec["Name"] not in existing or is_job(spec)}
    return sorted(migrations_in([*desired.services, *desired.left_alone]) & (restarted | new_or_jobs))


def _volume_to_back_up(client: Client, desired: DesiredStack) -> str:
    """Return a volume with data that asks for a backup. The leader checks this only in a request that it can read."""
    specs = (*desired.services, *desired.left_alone)
    in_files = {mount["Source"]: volume_labels(mount) for spec in specs for mount in named_volumes(spec)}
    for volume in (item for item in client.get(VOLUMES) if item["Name"] in in_files):
        sources = (volume["Labels"], in_files[volume["Name"]])
        choices = [settings_of(labels).backup_on_migration for labels in sources if BACKUP_ON_MIGRATION in labels]
        if volume["HasData"] and choices and all(choices):
            return volume["Name"]
    return ""
