"""Prepares the images of a stack's services: their digests, and the credentials for their registries."""

from collections.abc import Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor

from core.docker.images import is_cluster_image
from core.settings.labels import IMAGE
from pyswarm.client.connection import Client
from pyswarm.client.deployment.images import is_never_pulled, pin_image, registry_path
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.reads import Read
from pyswarm.client.registry_auth import headers_to_store
from pyswarm.common import api

Headers = Mapping[str, str]

_LOOKUPS_AT_ONCE = 25


def prepare_services(
    client: Client,
    services: Sequence[api.ServiceSpec],
    existing: Mapping[str, api.Service],
    built: Collection[str],
    options: DeployOptions,
    reporter: Reporter,
) -> dict[str, Headers]:
    """Write the images' digests into `services`, as `options` demand. Change nothing in the cluster.

    The services whose names are in `built` have their digests already.

    Return the headers with the registry credentials for each service. The keys are the services' names.

    Look up each image only once, so that all its services run the same version. If the registry cannot be read, report
    a warning. Services then keep the old digest if their image's name has not changed.
    """

    def keep(service: api.ServiceSpec) -> bool:
        known = existing.get(service["Name"])
        return known is not None and keep_pinned_image(known["Spec"], service)

    def read(image: str) -> tuple[api.TaskSpec, str]:
        template: api.TaskSpec = {"ContainerSpec": {"Image": image}}
        return template, pin_image(client, template, headers[image])

    pulling = [service for service in services if service["Name"] not in built]
    images = {image_of(service) for service in pulling}
    images |= {image for image in map(image_of, services) if not is_cluster_image(image)}  # also promoted ones
    headers = {image: registry_headers(client, image, options.with_registry_auth, reporter) for image in images}
    by_service = {service["Name"]: headers.get(image_of(service), {}) for service in services}
    users: dict[str, list[api.ServiceSpec]] = {}
    mode = options.resolve_image
    for service in pulling:
        if is_never_pulled(service["TaskTemplate"]):
            continue
        if mode == "always" or not (keep(service) or mode == "never"):
            users.setdefault(image_of(service), []).append(service)
    client.prefetch(Read(registry_path(image), headers=headers[image]) for image in users)
    with ThreadPoolExecutor(_LOOKUPS_AT_ONCE) as threads:
        found = list(threads.map(read, users))
    for image, (template, warning) in zip(users, found, strict=True):
        if warning:
            reporter.warn(warning)
        for service in users[image]:
            if warning:
                keep(service)
                continue
            service["TaskTemplate"]["ContainerSpec"] |= template["ContainerSpec"]
            if placement := template.get("Placement"):
                service["TaskTemplate"].setdefault("Placement", {}).update(placement)
    return by_service


def registry_headers(client: Client, image: str, with_registry_auth: bool, reporter: Reporter) -> Headers:
    """Return the headers with the registry's saved credentials, or no headers if `with_registry_auth` is false."""
    return headers_to_store(client, image, reporter.warn_once) if with_registry_auth else {}


def image_of(service: api.ServiceSpec) -> str:
    return service["TaskTemplate"]["ContainerSpec"]["Image"]


def keep_pinned_image(current: api.ServiceSpec, desired: api.ServiceSpec) -> bool:
    """If the image's name has not changed, copy the image's digest and platforms to `desired`, and return True."""
    if (current.get("Labels") or {}).get(IMAGE) != desired["Labels"][IMAGE]:
        return False
    template = current["TaskTemplate"]
    desired["TaskTemplate"]["ContainerSpec"]["Image"] = template["ContainerSpec"]["Image"]
    desired["TaskTemplate"].get("Placement", {}).pop("Platforms", None)
    if platforms := (template.get("Placement") or {}).get("Platforms"):
        desired["TaskTemplate"].setdefault("Placement", {})["Platforms"] = platforms
    return True
