"""Translates Docker's names of images, platforms and credentials for podman."""

import base64
import json
from collections.abc import Mapping
from ipaddress import ip_address
from typing import Any

from core.docker.images import DEFAULT_TAG, DOCKER_HUB, is_image_name, registry_of
from core.docker.oci import architecture_name
from worker.task_errors import TaskError

_DEFAULT_VARIANTS = {"amd64": "v1", "arm": "v7", "arm64": "v8"}


def full_name(image: str) -> str:
    """Return REGISTRY/PATH:TAG, or REGISTRY/PATH@DIGEST. Podman would look for a short name in other registries."""
    if not is_image_name(image) or image.startswith("-"):
        raise TaskError(f"{image!r} is not a valid name of an image")
    name, _, digest = image.partition("@")
    registry = registry_of(name)
    first, _, rest = name.partition("/")
    path, _, tag = (rest if rest and first.lower() in (registry, f"index.{registry}") else name).partition(":")
    if registry == DOCKER_HUB and "/" not in path:
        path = f"library/{path}"
    return f"{registry}/{path}" + (f"@{digest}" if digest else f":{tag or DEFAULT_TAG}")


def is_on_loopback(image: str) -> bool:
    """Return whether the image's registry is on this host. Docker accepts such a registry without TLS."""
    registry = registry_of(image)
    host = registry[1:].partition("]")[0] if registry.startswith("[") else registry.partition(":")[0]
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def auth_file(image: str, registry_auth: str) -> bytes:
    """Return podman's file of credentials for the header X-Registry-Auth. Errors never contain the credentials."""
    try:
        given = json.loads(base64.urlsafe_b64decode(registry_auth + "==") or "{}") or {}
        fields = {key.lower(): value for key, value in given.items() if value}
    except ValueError, AttributeError, RecursionError:
        raise TaskError("the service's credentials for the registry are damaged; send them again") from None
    if "registrytoken" in fields:
        raise TaskError("the native executor cannot use a registry token; log in with a password or an identity token")
    entry = {key: fields[key] for key in ("auth", "identitytoken") if key in fields}
    if "username" in fields or "identitytoken" in fields:
        pair = f"{fields.get('username', '<token>')}:{fields.get('password', '')}"
        entry["auth"] = base64.b64encode(pair.encode(errors="replace")).decode()
    return json.dumps({"auths": {registry_of(image): entry} if entry else {}}).encode()


def platform_of(configuration: Mapping[str, Any]) -> str:
    """Return OS/ARCHITECTURE[/VARIANT] of an image."""
    return "/".join(str(configuration[key]) for key in ("os", "architecture", "variant") if configuration.get(key))


def has_platform(offered: str, wanted: str) -> bool:
    """Return whether an image for `offered` is one for `wanted`, which may be empty or lack its last parts."""
    system, architecture, variant = _parts(offered)
    found = (system, architecture, variant or _DEFAULT_VARIANTS.get(architecture, ""))
    return all(part in ("", other) for part, other in zip(_parts(wanted), found, strict=True))


def _parts(platform: str) -> tuple[str, str, str]:
    parts = platform.lower().split("/")
    if len(parts) == 1 and parts[0] not in ("", "linux", "windows"):
        parts.insert(0, "linux")
    system, architecture, variant, *_ = (*parts, "", "")
    return system, architecture_name(architecture), variant
