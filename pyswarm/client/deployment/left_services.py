"""Finds the services that a deployment removes because they have left its files."""

from collections.abc import Collection

from pyswarm.client.compose.load import Stack
from pyswarm.client.connection import Client, path_to
from pyswarm.client.deployment.checkout import origin_of
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.reads import Read
from pyswarm.common import api


def removed_services(
    client: Client, stack: Stack, name: str, absent: Collection[str], options: DeployOptions
) -> list[str]:
    """Return those of the deployed services `absent`, which the files lack, that the deployment removes.

    Without `--prune`, a service must have come last from the same files and profiles. Others may share the stack.
    """
    if options.prune:
        return sorted(absent)
    if not absent or options.services or not options.is_safe:
        return []
    sources: dict[str, api.Release] = {}
    for release in client.ask(Read[list[api.Release]](f"{path_to('/pyswarm/stacks', name)}/releases")):
        for service in release["Inputs"]["Services"] if "Inputs" in release else ():
            sources.setdefault(service, release)
    return sorted(service for service in absent if service in sources and _has_same_files(sources[service], stack))


def _has_same_files(release: api.Release, stack: Stack) -> bool:
    before, now = release["Inputs"], stack.inputs
    if "-" in now["Files"]:  # the standard input can be any file
        return False
    has_same_names = (before["Files"], before["Profiles"]) == (now["Files"], now["Profiles"])
    return has_same_names and "Origin" in release and _is_same_project(release["Origin"], origin_of(stack.folder))


def _is_same_project(one: api.Origin, other: api.Origin) -> bool:
    """Compare the folders, and the first commits and the remotes as far as both origins have them."""
    if one["FirstCommit"] and other["FirstCommit"] and one["FirstCommit"] != other["FirstCommit"]:
        return False
    if one["Remotes"] and other["Remotes"] and set(one["Remotes"]).isdisjoint(other["Remotes"]):
        return False
    return one["Folder"] == other["Folder"]
