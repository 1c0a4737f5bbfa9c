"""Pins a service's image to its digest, so that all nodes run the same version."""

from collections.abc import Mapping, Sequence
from urllib.parse import quote

from core.docker.images import RATE_LIMITED
from core.settings.run_options import NEVER
from pyswarm.client.connection import ApiPath, Client
from pyswarm.client.errors import ApiError
from pyswarm.common import api
from pyswarm.common.json_objects import omit_zero

_ASK_LESS = (
    "The manager has reached the registry's rate limit. To raise it, use `docker login` and --with-registry-auth.\n"
    "For fewer requests, deploy stacks with `--resolve-image changed`, and run `pyswarm update --image-cache on`.\n"
)


def registry_path(image: str) -> ApiPath[api.Distribution]:
    """Return the path of the API's call that reads the image's digest and platforms from its registry."""
    return ApiPath(f"/distribution/{quote(image, safe='/:@')}/json")


def is_never_pulled(template: api.TaskSpec) -> bool:
    """Return whether nodes use only their own copies of a task template's image, which need not have a digest."""
    return bool((template["ContainerSpec"].get("RunOptions") or {}).get("PullPolicy") == NEVER)


def pin_image(client: Client, template: api.TaskSpec, headers: Mapping[str, str]) -> str:
    """Read the image's digest and platforms from its registry, and write them into a task template.

    Return a warning if the registry cannot be read, else an empty string.
    """
    container = template["ContainerSpec"]
    image = container["Image"]
    if is_never_pulled(template):
        return ""
    try:
        found = client.get(registry_path(image), headers=headers)
    except ApiError as error:
        remedy = _ASK_LESS if error.kind == RATE_LIMITED else ""
        return (
            f"image {image} could not be accessed on a registry to record\n"
            f"its digest. Each node will access {image} independently,\n"
            "possibly leading to different nodes running different\n"
            "versions of the image.\n"
            f"Reason: {error.reason}\n{remedy}"
        )
    if "@" not in image:
        container["Image"] = f"{image}@{found['Descriptor']['digest']}"
    if platforms := found.get("Platforms"):
        template.setdefault("Placement", {})["Platforms"] = _platforms(platforms)
    return ""


def _platforms(listed: Sequence[Mapping[str, str]]) -> list[api.Platform]:
    """Return the placement's platforms for those that a registry lists."""
    platforms = [_platform(platform) for platform in listed]
    known = [platform for platform in listed if platform.get("architecture") != "unknown"]
    if known and all(platform.get("architecture") == "arm" for platform in known):
        # The managers read an empty architecture as `arm` only beside a named one.
        platforms.append(omit_zero(Architecture="arm", OS=known[0].get("os", "")))
    return platforms


def _platform(platform: Mapping[str, str]) -> api.Platform:
    architecture = platform.get("architecture", "")
    # Some images report `arm`, but nodes report a variant such as `armv7l`. An empty architecture matches every node.
    return omit_zero(Architecture="" if architecture == "arm" else architecture, OS=platform.get("os", ""))
