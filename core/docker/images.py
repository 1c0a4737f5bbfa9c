"""Image names, and the names and tickets of the images that the cluster stores."""

import hmac
import re

from core.errors import InvalidArgument
lazy from core.model import ImageSpec, TaskSpec

DOCKER_HUB = "docker.io"
CLUSTER_REGISTRY = "pyswarm.invalid"
"""The registry in the names of the cluster's own images. No name server resolves it."""
BUILD_REGISTRY = "pyswarm-build.invalid"
"""The registry in the name of an image in the engine that has built it."""
DEFAULT_TAG = "latest"
PROJECT_PATH = "pyswarm.project-path"
"""The label of images that hold files of a project, not a container's file system."""
BUILD_INPUTS = "pyswarm.build-inputs"
"""The label of images that were built for a stack. It has the digest of the build's inputs, if that is known."""
BUILD_ARGUMENTS = "pyswarm.build-arguments"
"""The label with the names of the arguments that had their whole values in an image's build, as a JSON list."""
HAPROXY_VERSION = "pyswarm.haproxy.version"
"""The label of the images that a leader makes for the router."""
KEY_BYTES = 32
MAX_BLOB = 10 << 30
MAX_MANIFEST = 4 << 20
"""The limit for each manifest, index and config, in bytes."""
MAX_BLOBS = 512
"""The limit for one image, with all its platforms."""
MIN_AGE = 3600 * 10**9
KEPT_BUILDS = 5
"""The clean-up keeps this many builds of each name, and all that are younger than MIN_AGE (ns)."""
MISSING = "image-missing"
DENIED = "image-denied"
RATE_LIMITED = "image-rate-limited"
"""The codes of errors after a lookup in a registry."""
MAX_LENGTH = 1024
# The grammar of https://github.com/distribution/reference, without some rare forms of hosts.
_COMPONENT = r"[a-z0-9]+(?:(?:\.|__|_|-+)[a-z0-9]+)*"
_NAME = re.compile(
    rf"(?:(?:[A-Za-z0-9.-]+|\[[0-9A-Fa-f:]+\])(?::\d+)?/)?{_COMPONENT}(?:/{_COMPONENT})*"
    r"(?::\w[\w.-]{0,127})?(?:@sha256:[0-9a-f]{64})?",
    re.ASCII,
)
_OWN_NAME = re.compile(rf"{_COMPONENT}(?:/{_COMPONENT})*")
_MAX_OWN_NAME = 200
"""Engines accept 255 characters, including the address of the node's endpoint."""
_TAG = re.compile(r"\w[\w.-]{0,127}", re.ASCII)
_DIGEST = re.compile("sha256:[0-9a-f]{64}")


def is_image_name(text: str) -> bool:
    return len(text) <= MAX_LENGTH and _NAME.fullmatch(text) is not None


def registry_of(image: str) -> str:
    """Return the host (and port) of the registry that Docker pulls `image` from.

    Return DOCKER_HUB if the name contains no registry.
    """
    first, slash, _ = image.partition("/")
    names_host = slash and (any(sign in first for sign in ".:") or first == "localhost" or first != first.lower())
    host = first.lower()
    return host if names_host and host != f"index.{DOCKER_HUB}" else DOCKER_HUB


def is_digest(text: str) -> bool:
    return _DIGEST.fullmatch(text) is not None


def check_name(name: str, tag: str = "") -> None:
    """Raise InvalidArgument unless an image of the cluster can have this name and tag."""
    if len(name) > _MAX_OWN_NAME or not _OWN_NAME.fullmatch(name):
        raise InvalidArgument(
            f"{name[:_MAX_OWN_NAME]!r} is not a valid name of an image: use at most {_MAX_OWN_NAME} lower-case letters "
            "and digits, separated by `/`, `.`, `_` or `-`"
        )
    if tag and not _TAG.fullmatch(tag):
        raise InvalidArgument(
            f"{tag[:_MAX_OWN_NAME]!r} is not a valid tag: use at most 128 letters, digits, `_`, `.` and `-`, "
            "and do not begin with `.` or `-`"
        )


def is_cluster_image(image: str) -> bool:
    return image.partition("/")[0].lower() == CLUSTER_REGISTRY and "/" in image


def split_reference(image: str) -> tuple[str, str, str]:
    """Return the name, tag and digest in `[pyswarm.invalid/]NAME[:TAG][@DIGEST]`. Missing parts are empty."""
    rest, _, digest = (image.partition("/")[2] if is_cluster_image(image) else image).partition("@")
    name, _, tag = rest.partition(":")
    return name, tag, digest


def cluster_reference(name: str, digest: str) -> str:
    return f"{CLUSTER_REGISTRY}/{name}@{digest}"


def reference_of(spec: ImageSpec) -> str:
    return cluster_reference(spec.name, spec.digest)


def without_tag(image: str) -> str:
    """Return the reference of a cluster's image as orders have it. Docker's client keeps the tag beside the digest."""
    name, _, digest = split_reference(image)
    return cluster_reference(name, digest)


def engine_name(image: str) -> str:
    """Return the name under which a node's engine has the image. An engine keeps a digest only for a real pull."""
    name, _, digest = split_reference(image)
    if not (digest and is_cluster_image(image)):
        return image
    # Without the prefix, `docker ps` takes the tag for the image's id in the containerd store, and hides the name.
    return f"{CLUSTER_REGISTRY}/{name}:sha-{digest.removeprefix('sha256:')[:12]}"


def images_of(spec: TaskSpec) -> list[str]:
    """Return the references of the cluster's images that a task uses, without tags."""
    used = [spec.container.image, *(mount.files for mount in spec.container.mounts if mount.files)]
    return [without_tag(image) for image in used if is_cluster_image(image)]


def ticket_for(key: bytes, node_id: str) -> str:
    """Return the ticket with which this node may fetch the blobs of the image that has this key."""
    return hmac.new(key, node_id.encode(), "sha256").hexdigest()


def lookup_error_code(text: str) -> str:
    """Return the code for an engine's error after a lookup or pull; empty unless the registry itself has refused it.

    The engine has only a text, and the status 500, for some of the registry's responses.
    """
    if re.search(r"\btoomanyrequests: |\b429 \(?Too Many Requests|too many requests to registry|\brate limit\b", text):
        return RATE_LIMITED
    if re.search(r"(manifest|name) unknown|(repository|artifact) \S+ not found", text):
        return MISSING
    return DENIED if re.search(r"(?<!permission )\bdenied\b|\bunauthorized\b|no basic auth credentials", text) else ""
