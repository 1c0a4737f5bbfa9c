"""Finds the platforms that a task's image runs on, and matches them with nodes."""

from collections.abc import Sequence
from functools import lru_cache

from core.docker.images import is_cluster_image, without_tag
from core.model import Image, Node, Platform, TaskSpec
from manager.state.store import View

_SYSTEMS = ("linux", "windows")
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
_MACHINES = {
    "arm": ("armv6l", "armv7l", "armv8l"),
    "386": ("i386", "i686"),
    "loong64": ("loongarch64",),
    "mips64le": ("mips64",),
}
"""The architectures that nodes report for those of images."""
_WITH_64_BITS = {"arm": ("arm64",), "386": ("amd64",)}
"""The architectures whose engines also pull a 32-bit image."""


@lru_cache(maxsize=256)
def normal_platform(platform: Platform) -> Platform:
    """Return the platform in lower case, with one name for each architecture."""
    architecture = platform.architecture.lower()
    return Platform(_ARCHITECTURES.get(architecture, architecture), platform.os.lower())


def node_platform(platform: str) -> Platform:
    """Return the platform that a node needs for images of a platform such as `linux/amd64`, `linux` or `amd64`."""
    first, *rest = platform.lower().split("/")
    if first == "wasi":  # a runtime for WebAssembly runs these images on any node
        return Platform()
    system, architecture = (first, "".join(rest[:1])) if rest or first in _SYSTEMS else ("", first)
    # 64-bit nodes can run these too, and 32-bit nodes report a variant such as `armv7l`.
    return Platform(architecture="" if architecture in _WITH_64_BITS else architecture, os=system)


def platform_of(node: Node) -> Platform:
    return normal_platform(node.description.platform) if node.description else Platform()


def spec_platforms(spec: TaskSpec) -> tuple[Platform, ...]:
    """Return the platforms of which the spec needs one: its own, or those of its image's registry. Empty means any."""
    options = spec.container.run_options
    if options and options.platform:
        return (normal_platform(node_platform(options.platform)),)
    return _registry_platforms(spec.placement.platforms) if spec.placement else ()


@lru_cache(maxsize=256)
def _registry_platforms(listed: tuple[Platform, ...]) -> tuple[Platform, ...]:
    """Return the platforms of the nodes that can run an image with the `listed` ones.

    Docker's clients send `arm` as an empty architecture. Alone, it matches any node. Beside other architectures of its
    system it can only mean `arm`, because these would be superfluous otherwise.
    """
    platforms = tuple(map(normal_platform, listed))
    systems = {platform.os for platform in platforms if platform.architecture}
    if not any(not platform.architecture and platform.os in systems for platform in platforms):
        return platforms
    found: list[Platform] = []
    for platform in platforms:
        architecture = platform.architecture or ("arm" if platform.os in systems else "")
        machines = (*_MACHINES.get(architecture, (architecture,)), *_WITH_64_BITS.get(architecture, ()))
        found += (Platform(machine, platform.os) for machine in machines)
    return tuple(dict.fromkeys(found))


def image_platforms(view: View, spec: TaskSpec) -> tuple[Platform, ...]:
    """Return the platforms of the nodes that can run the spec's image, if the cluster stores it."""
    name = spec.container.image
    image = view.named(Image, without_tag(name)) if is_cluster_image(name) else None
    return tuple(
        normal_platform(Platform(machine, platform.os))
        for platform in (image.spec.platforms if image is not None else ())
        for machine in _MACHINES.get(platform.architecture, (platform.architecture,))
    )


def suits_image(view: View, node: Node, spec: TaskSpec) -> bool:
    own = platform_of(node)
    return is_among(own, spec_platforms(spec)) and is_among(own, image_platforms(view, spec))


def is_among(found: Platform, wanted: Sequence[Platform]) -> bool:
    """Return whether a node's platform matches one of `wanted`. An empty list or field in `wanted` matches any."""
    if not wanted:
        return True
    if not found.os or not found.architecture:
        return False
    return any(item.os in ("", found.os) and item.architecture in ("", found.architecture) for item in wanted)


def platform_text(platform: Platform) -> str:
    return f"{platform.os or 'any'}/{platform.architecture or 'any'}"
