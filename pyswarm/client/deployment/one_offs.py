"""Prepares a service for `stack run`."""

from collections.abc import Sequence

from core.errors import NotFound
from core.settings.releases import Action, Spared, State
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.names import service_name
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.deployment.builds import StackBuilds
from pyswarm.client.deployment.desired import desired_stack
from pyswarm.client.deployment.moved_tags import keep_chosen_images
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.releases import path_of, releases_read, with_cluster_settings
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


def serving_spec(client: Client, stack: str, deployed: api.ServiceSpec) -> api.ServiceSpec:
    """Return the service's spec in the version that serves. Raise NotFound if that version lacks it.

    A revert or rollback leaves a migration as it is, so its deployed spec may be that of an undone release.
    """
    name = deployed["Name"]
    releases = [release for release in client.ask(releases_read(stack)) if not release.get("IsRestart")]
    if not _has_undone_version(releases, name) or not any(map(_has_succeeded, releases)):
        return deployed
    if number := _serving_number(releases):
        release = client.get(ApiPath[api.Release](path_of(stack, f"releases/{number}")), {"specs": True})
        for member in release["Services"]:
            if member["Name"] == name and "Spec" in member:
                return member["Spec"]
    raise NotFound(
        f"the deployed version of {name} was undone, and the cluster has none from the release that serves. To run it "
        "from the files, add --build"
    )


def _has_succeeded(release: api.Release) -> bool:
    return release["State"] == State.SUCCEEDED


def _has_undone_version(releases: Sequence[api.Release], name: str) -> bool:
    """Return whether a revert or rollback has left the service out. The newest release is first."""
    for release in releases:
        for member in (member for member in release["Services"] if member["Name"] == name):
            if member["Action"] == Action.SKIP:
                return True
            if _has_succeeded(release):
                return False
            if member["Action"] not in (Action.KEEP, Action.RUN) and member.get("NotReverted") == Spared.ONE_SHOT:
                return True
    return False


def _serving_number(releases: Sequence[api.Release]) -> int:
    """Return the number of the deployment whose version serves; 0 if it is unknown. The newest release is first."""
    latest = releases[0]["Number"]
    for release in filter(_has_succeeded, releases):
        if release["Number"] > latest:
            continue
        if not release.get("IsRollback"):
            return release["Number"]
        latest = release.get("RollbackTo") or release.get("Undoes", 0) - 1
    return 0
