"""Decides which services of a stack get a build, and which pull their image."""

from collections.abc import Mapping
from enum import Enum
from typing import NamedTuple

from core.docker import images
from core.settings.labels import IMAGE
from pyswarm.client.compose.builds import built_name
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.names import service_name
from pyswarm.client.compose.section import Section
from pyswarm.client.connection import Client
from pyswarm.client.deployment.images import registry_path
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.stack_images import image_of
from pyswarm.client.errors import ApiError
from pyswarm.client.formatting import tagged_image_name
from pyswarm.client.images.upload import IMAGES
from pyswarm.client.inputs.files import dockerfile_of
from pyswarm.client.registry_auth import auth_headers
from pyswarm.common import api


class Lookup(Enum):
    """The result of looking up an image in its registry."""

    FOUND = "found"
    MISSING = "missing"
    DENIED = "denied"
    """Docker Hub also says this if the repository does not exist."""
    SKIPPED = "skipped"
    """The user does not want the registry to be asked."""
    UNKNOWN = "unknown"
    """The registry did not respond, or the service has not changed."""


_LOOKUPS = {images.MISSING: Lookup.MISSING, images.DENIED: Lookup.DENIED}


class Runs(Enum):
    """The kind of image that a service has before the deployment."""

    BUILD = "build"
    REGISTRY_IMAGE = "registry image"
    """The image that the file names, with a digest from its registry."""
    OTHER = "other"


class Sources(NamedTuple):
    owners: dict[str, str]
    """The keys of the services that get a build. Each value is the key of the service that describes the build."""
    hints: list[str]
    """A line for each service that pulls its image although it has `build`."""


def is_built(lookup: Lookup, runs: Runs) -> bool:
    """Return whether a service with both `image` and `build` is built. A registry's outage changes nothing."""
    if lookup in (Lookup.DENIED, Lookup.SKIPPED):
        return runs is not Runs.REGISTRY_IMAGE
    return runs is Runs.BUILD if lookup is Lookup.UNKNOWN else lookup is Lookup.MISSING


def named_image(stack: Stack, key: str) -> str:
    """Return the service's key `image` with a tag; empty if it has none."""
    image = Section(stack.services[key], "").text("image")
    return image and tagged_image_name(image)


def built_services(
    client: Client,
    stack: Stack,
    name: str,
    existing: Mapping[str, api.Service],
    options: DeployOptions,
    reporter: Reporter,
) -> Sources:
    """Decide which services get a build. One without `build` gets the build of the first with the same `image`."""
    hints = []

    def wants_build(key: str) -> bool:
        service, image = Section(stack.services[key], ""), named_image(stack, key)
        if not image or options.rebuilds or service.text("pull_policy") in ("build", "never"):
            return True
        runs = _runs(existing.get(service_name(name, key)), built_name(name, key), image)
        lookup = Lookup.SKIPPED if options.resolve_image == "never" and "pull_policy" not in service else Lookup.UNKNOWN
        if options.resolve_image == "always" or (options.resolve_image == "changed" and runs is Runs.OTHER):
            lookup = _look_up(client, image, options.with_registry_auth)
        is_undecided = lookup is Lookup.UNKNOWN and service_name(name, key) not in existing
        if not (_is_stored(client, built_name(name, key)) if is_undecided else is_built(lookup, runs)):
            hints.append(f"Service {service_name(name, key)} pulls {image}. To build it instead, use --build.")
            reporter.warn(hints[-1])
            return False
        build = service.section("build")
        dockerfile = dockerfile_of(build.text("context"), build.text("dockerfile"))
        if dockerfile and not dockerfile.exists() and runs is not Runs.BUILD:  # the nodes may have the image
            reporter.warn(f"Service {service_name(name, key)} is not built, because {dockerfile} does not exist.")
            return False
        if lookup is Lookup.DENIED and runs is not Runs.BUILD and not options.with_registry_auth:
            reporter.warn(f"{image} is missing in its registry, or private. To pull it, use --with-registry-auth.")
        return True

    built = [key for key, service in stack.services.items() if "build" in service and wants_build(key)]
    by_image = {named_image(stack, key): key for key in sorted(built, reverse=True)}
    others = {key: named_image(stack, key) for key, service in stack.services.items() if "build" not in service}
    sharing = {key: by_image[image] for key, image in others.items() if image in by_image}
    return Sources({key: key for key in built} | sharing, hints)


def _is_stored(client: Client, built: str) -> bool:
    """Return whether the cluster has an image with this name, as it does after `stack rm`."""
    return any(image["Reference"].startswith(f"{built}@") for image in client.get(IMAGES))


def _runs(service: api.Service | None, built: str, image: str) -> Runs:
    if service is None:
        return Runs.OTHER
    if (service["Spec"].get("Labels") or {}).get(IMAGE) == built:
        return Runs.BUILD
    return Runs.REGISTRY_IMAGE if image_of(service["Spec"]).startswith(f"{image}@") else Runs.OTHER


def _look_up(client: Client, image: str, with_registry_auth: bool) -> Lookup:
    try:
        client.get(registry_path(image), headers=auth_headers(image) if with_registry_auth else {})
    except ApiError as error:
        return _LOOKUPS.get(error.kind, Lookup.UNKNOWN)
    return Lookup.FOUND
