"""Prepares a service for `stack run`."""

from collections.abc import Sequence

from core.settings.releases import Action, Spared, State
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.names import service_name
from pyswarm.client.connection import Client
from pyswarm.client.deployment.builds import StackBuilds
from pyswarm.client.deployment.desired import desired_stack
from pyswarm.client.deployment.moved_tags import keep_chosen_images
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.releases import releases_read, with_cluster_settings
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.stack_images import Headers, prepare_services
from pyswarm.client.deployment.subset import limited_to
from pyswarm.client.deployment.supporting_objects import create_objects
from pyswarm.client.images.upload import across_managers
from pyswarm.client.lookups import services_by_name
from pyswarm.client.project_files.upload import store_archive
from pyswarm.common import api


def spec_from_files(
    client: Client, stack: Stack, key: str, options: DeployOptions, reporter: Reporter
) -> tuple[api.ServiceSpec, Headers]:
    """Return the spec of the service `key`, and the headers with its registry credentials.

    Store its image, files, networks, secrets and configs. No service changes.
    """
    desired = desired_stack(client, stack, stack.deployed_as, options, reporter, intent="run")
    desired = limited_to(desired, [service_name(desired.name, key)], with_routes=False)
    (spec,) = desired.services
    settings = with_cluster_settings(client, options, reporter)

    def upload() -> StackBuilds:
        builds = StackBuilds(client, desired, settings, reporter)
        builds.run()
        for archive in desired.copied.archives:
            store_archive(client, archive, reporter.start_progress(), reporter.warn_once)
        return builds

    builds = across_managers(client, upload, "The command has not run.", reporter.warn)
    existing = services_by_name(client, desired.name)
    headers = prepare_services(client, [spec], existing, builds.services, options, reporter)
    keep_chosen_images(desired, existing, settings)
    create_objects(client, desired, reporter)
    return spec, headers[spec["Name"]]


def warn_of_undone_version(client: Client, stack: str, name: str, reporter: Reporter) -> None:
    """Warn if a revert or rollback has left the service with a version that it has undone for the others."""
    releases = client.ask(releases_read(stack))
    if version := _undone_version(releases, name):
        reporter.warn(
            f"WARNING: {name} still has its image and settings {version}, unlike the other services. For the version "
            "in your files, add --build"
        )


def _undone_version(releases: Sequence[api.Release], name: str) -> str:
    """Return a phrase that names the version; empty if there is none. The newest release is first."""
    for release in (release for release in releases if not release.get("IsRestart")):
        for member in (member for member in release["Services"] if member["Name"] == name):
            if member["Action"] == Action.SKIP:
                return f"from before the rollback in release {release['Number']}"
            if release["State"] == State.SUCCEEDED:
                return ""
            if member["Action"] not in (Action.KEEP, Action.RUN) and member.get("NotReverted") == Spared.ONE_SHOT:
                return f"of the failed release {release['Number']}"
    return ""
