"""Chooses the image of a database or queue whose tag has moved, under the policy `safe`."""

from collections.abc import Collection, Mapping
from copy import deepcopy

from core.docker.images import is_cluster_image
from core.known_software import is_store
from core.settings import ready
from core.settings.labels import IMAGE
from pyswarm.client.compose.names import service_name
from pyswarm.client.compose.section import Section
from pyswarm.client.connection import Client
from pyswarm.client.deployment.desired import DesiredStack
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.releases import send_release
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.stack_images import Headers, image_of, keep_pinned_image
from pyswarm.client.stopping import is_job
from pyswarm.client.texts.releases import changed_services
from pyswarm.common import api

_KEEPING_POLICIES = ("", "missing", "if_not_present")


def keep_chosen_images(desired: DesiredStack, existing: Mapping[str, api.Service], options: DeployOptions) -> list[str]:
    """Write the digests that stay into `desired`, and return a note for each."""
    policies = _pull_policies(desired)
    notes = []
    for name, spec in _moved_stores(desired, existing, options).items():
        if _keeps_image(options.moved_tags, policies[name]):
            keep_pinned_image(existing[name]["Spec"], spec)
            notes.append(f"note: {name} keeps its image, although {_news(spec)}. `--moved-tags update` takes it")
    return notes


def choose_images(
    client: Client,
    desired: DesiredStack,
    existing: Mapping[str, api.Service],
    headers: Mapping[str, Headers],
    options: DeployOptions,
    reporter: Reporter,
) -> list[str]:
    """Write the digests that stay into `desired`, and warn of the others. The images must be resolved.

    An image stays unless the flag or the file asks for the newer one. Return a note for each image that stays.
    """
    notes = keep_chosen_images(desired, existing, options)
    # A job with such an image is a client, and has nothing to restart.
    updated = {name: spec for name, spec in _moved_stores(desired, existing, options).items() if not is_job(spec)}
    if not updated:
        return notes
    without_updates = _with_present_images(desired, existing, updated)
    tried = send_release(client, without_updates, headers, options, reporter, is_dry_run=True)
    for spec in updated.values():
        reporter.warn(_warning(spec, tried))
    return notes


def _moved_stores(
    desired: DesiredStack, existing: Mapping[str, api.Service], options: DeployOptions
) -> dict[str, api.ServiceSpec]:
    if not options.is_safe:
        return {}
    known = {spec["Name"]: spec for spec in desired.services if spec["Name"] in existing}
    if desired.promotion and options.moved_tags != "keep":  # the user has asked for these very images
        known = {name: spec for name, spec in known.items() if name not in desired.promotion.services}
    return {name: spec for name, spec in known.items() if _is_store_with_moved_tag(existing[name]["Spec"], spec)}


def _pull_policies(desired: DesiredStack) -> dict[str, str]:
    """Return what the files say, by service name; empty if they state no policy."""
    tables = desired.source.services
    return {service_name(desired.name, key): Section(tables[key], "").text("pull_policy") for key in tables}


def _keeps_image(flag: str | None, pull_policy: str) -> bool:
    return flag == "keep" if flag else pull_policy in _KEEPING_POLICIES


def _is_store_with_moved_tag(current: api.ServiceSpec, desired: api.ServiceSpec) -> bool:
    image = image_of(desired)
    tag, _, digest = image.partition("@")
    present_tag, _, present_digest = image_of(current).partition("@")
    if is_cluster_image(image) or tag != present_tag or digest in ("", present_digest):
        return False
    if (current.get("Labels") or {}).get(IMAGE) != desired["Labels"][IMAGE]:
        return False  # the file has a new digest
    return is_store(image, ready.valid_settings(desired["Labels"]).ports or ())


def _with_present_images(
    desired: DesiredStack, existing: Mapping[str, api.Service], names: Collection[str]
) -> DesiredStack:
    services = deepcopy(desired.services)
    for spec in services:
        if spec["Name"] in names:
            keep_pinned_image(existing[spec["Name"]]["Spec"], spec)
    return desired._replace(services=services)


def _warning(spec: api.ServiceSpec, tried: api.ReleaseResult) -> str:
    """Return the line about a newer image. `tried` is a dry run with the present one."""
    name = spec["Name"]
    if any(item["Name"] == name for item in changed_services(tried.get("Release"))):
        return f"! {name} also changes its image, because {_news(spec)}"
    return f"! {name} restarts only because {_news(spec)}"


def _news(spec: api.ServiceSpec) -> str:
    return f"the registry has a newer image for {spec['Labels'][IMAGE]}"
