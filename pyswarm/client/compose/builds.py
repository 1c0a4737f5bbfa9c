"""Reads the key `build` of a stack's services."""

import hashlib
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from core.docker.images import CLUSTER_REGISTRY, is_image_name
from core.docker.oci import architecture_name
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.names import undefined
from pyswarm.client.compose.section import Section
from pyswarm.common.builds.recipe import MAIN

SERVICE_CONTEXT = "service:"
"""The start of a context that is the image of another service."""
_MAX_PART = 100
_PLATFORM = re.compile(r"(?:linux/)?([a-z0-9_]+)(/v[0-9.]+)?")


@dataclass(frozen=True)
class Build:
    """A service's key `build`. Services with equal values share one build."""

    contexts: Mapping[str, str]
    """Absolute paths, URLs and other services, by their names. One has the name MAIN."""
    dockerfile: str
    """The path in the main context."""
    inline: str
    """The text of the Dockerfile, if it has no file."""
    args: Mapping[str, str] = field(repr=False)
    secrets: Mapping[str, Path | str] = field(repr=False)
    """Each secret's file or value."""
    platforms: Sequence[str]
    settings: Sequence[str]
    """The flags of `docker build` that are inputs of the image."""
    options: Sequence[str]
    """Its other flags, which select caches and credentials."""


def built_name(stack: str, service: str) -> str:
    """Return the name under which the cluster stores the builds of a service, such as `pyswarm.invalid/shop/web`."""
    return f"{CLUSTER_REGISTRY}/{name_part(stack)}/{name_part(service)}"


def name_part(name: str) -> str:
    """Return `name` as a part of an image's name. If it must be changed, a hash keeps different names apart."""
    if len(name) <= _MAX_PART and re.fullmatch("[a-z0-9._-]+", name) and is_image_name(name):
        return name
    words = re.findall("[a-z0-9]+", name.lower()[:_MAX_PART])
    return "-".join([*words, hashlib.sha256(name.encode(errors="replace")).hexdigest()[:8]])


def build_of(stack: Stack, key: str) -> Build:
    """Return the build of the service `key`. Raises StackError."""
    service = Section(stack.services[key], f"services.{key}")
    build = service.section("build")
    contexts = build.mapping("additional_contexts")
    for place in contexts.values():
        if place.startswith(SERVICE_CONTEXT) and (other := place.removeprefix(SERVICE_CONTEXT)) not in stack.services:
            build.fail("additional_contexts", undefined(other, "services", stack.services))
    if wrong := [name for name in build.mapping("args") if not re.fullmatch(r"[^=\0]+", name)]:
        build.fail("args", f"invalid name {wrong[0]!r}")
    platforms = [_platform(build, "platforms", text) for text in build.texts("platforms")]
    if not platforms and service.text("platform"):
        platforms = [_platform(service, "platform", service.text("platform"))]
    return Build(
        contexts={**contexts, MAIN: build.text("context")},
        dockerfile=build.text("dockerfile"),
        inline=build.text("dockerfile_inline"),
        args=build.mapping("args"),
        secrets=dict(_secrets(build, stack)),
        platforms=sorted(set(platforms)),
        settings=sorted(_settings(build)),
        options=list(_options(build)),
    )


def _platform(section: Section, key: str, text: str) -> str:
    match = _PLATFORM.fullmatch(text.lower())
    if match is None or match[1] == "linux":
        section.fail(key, f"cannot build for {text!r}: write it like linux/amd64 or linux/arm/v7")
    return f"linux/{architecture_name(match[1])}{match[2] or ''}"


def _secrets(build: Section, stack: Stack) -> Iterator[tuple[str, Path | str]]:
    for reference in build.sections("secrets"):
        source = reference.text("source")
        if source not in stack.secrets:
            reference.fail("", undefined(source, "secrets", stack.secrets))
        secret = Section(stack.secrets[source], f"secrets.{source}")
        name, variable = reference.text("target") or source, secret.text("environment")
        variables = stack.variables_at(secret.table.place_of("environment"))
        if "file" in secret:
            yield name, Path(secret.text("file"))
        elif not variable:
            reference.fail("", f"a build cannot read the cluster's secrets: give {source} a `file` or an `environment`")
        elif variable not in variables:
            secret.fail("environment", f"the variable {variable} is not set")
        else:
            yield name, variables[variable]


def _settings(build: Section) -> Iterator[str]:
    yield from (f"--{key}={build.text(key)}" for key in ("target", "network") if build.text(key))
    yield from (f"--label={name}={value}" for name, value in build.mapping("labels").items())
    yield from (f"--add-host={host}" for host in build.texts("extra_hosts"))
    yield from (f"--allow={name}" for name in build.texts("entitlements"))
    if build.flag("privileged"):
        yield "--allow=security.insecure"
    if size := build.size("shm_size"):
        yield f"--shm-size={size}"
    for name in build.section("ulimits").table:
        limit = build.section("ulimits").section(name)
        yield f"--ulimit={name}={limit.whole('soft')}:{limit.whole('hard')}"


def _options(build: Section) -> Iterator[str]:
    yield from (f"--{key.replace('_', '-')}" for key in ("no_cache", "pull") if build.flag(key))
    stages = build.table.get("no_cache_filter") or ()
    yield from (f"--no-cache-filter={stage}" for stage in ([stages] if isinstance(stages, str) else stages))
    yield from (f"--cache-from={source}" for source in build.texts("cache_from"))
    yield from (f"--ssh={name}={path}" if path else f"--ssh={name}" for name, path in build.mapping("ssh").items())
