"""Warns of services that work with Compose, but would lose data or fail in a cluster."""

import re
from collections.abc import Iterable, Iterator
from pathlib import PurePosixPath

from core.clock import SECOND
from core.model.container import HEALTH_INTERVAL, HEALTH_RETRIES
from core.settings.labels import COMPOSE_SERVICE
from core.settings.socket_mounts import is_engine_socket
from core.units import format_duration
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.section import Section
from pyswarm.client.compose.sidecars import stated_mode
from pyswarm.client.compose.start_order import COMPLETED, HEALTHY, is_awaited

_SHORT_START = 30 * SECOND
"""Many servers need longer than this for their first start."""


def differences(stack: Stack) -> Iterator[str]:
    services = {key: Section(table, f"services.{key}") for key, table in stack.services.items()}
    has_socket = any(map(_mounts_socket, services.values()))
    for service in services.values():
        if has_socket and "container_name" in service:
            yield service.warning(
                "container_name",
                "tools on the Docker socket find no container with this name, which is only a DNS name here: let them "
                f"filter by `label={COMPOSE_SERVICE}=SERVICE`, or remove the key",
            )


def unexpected_restarts(stack: Stack, new_keys: Iterable[str]) -> Iterator[str]:
    """Yield a warning for each of the services `new_keys` that may be meant to run once.

    An image's own command is nearly always a server. If it does end, a finding gives the same advice.
    """
    if not any("restart" in table for table in stack.services.values()):
        return
    for key in new_keys:
        service = Section(stack.services[key], f"services.{key}")
        has_own_command = not service.table.keys().isdisjoint(("command", "entrypoint", "build"))
        is_server = not service.table.keys().isdisjoint(("restart", "ports", "expose", "healthcheck", "x-routes"))
        if is_server or not has_own_command:
            continue
        if not _is_for_a_cluster(service, key, stack) and not is_awaited(key, stack.services, COMPLETED):
            yield service.warning(
                "",
                'unlike with Compose, it starts again when its command ends: write `restart: "no"` to run it once, or '
                "`restart: always`",
            )


def short_starts(stack: Stack) -> Iterator[str]:
    """Yield a warning for each health check that leaves little time for the start. The policy `safe` adds time."""
    for key, table in stack.services.items():
        service = Section(table, f"services.{key}")
        # Compose also fails if a service for which others wait becomes unhealthy, so those times are known to suffice.
        if not _is_for_a_cluster(service, key, stack) and not is_awaited(key, stack.services, HEALTHY):
            yield from _short_start(service.section("healthcheck"))


def lost_volumes(stack: Stack) -> Iterator[str]:
    """Yield a warning for each unnamed volume in the files. The policy `safe` keeps their data."""
    for key, table in stack.services.items():
        service = Section(table, f"services.{key}")
        # In a file for a cluster, an unnamed volume is the way to give each task a folder to share with its sidecar.
        if "deploy" not in service or all(attached.main != key for attached in stack.sidecars.values()):
            yield from _unnamed_volumes(service, key)


def _is_for_a_cluster(service: Section, key: str, stack: Stack) -> bool:
    return "deploy" in service or bool(stated_mode(service)) or key in stack.sidecars


def _mounts_socket(service: Section) -> bool:
    sources = (volume.text("source") for volume in service.sections("volumes") if volume.text("type") == "bind")
    return bool(service.flag("use_api_socket")) or any(map(is_engine_socket, sources))


def _unnamed_volumes(service: Section, key: str) -> Iterator[str]:
    """Yield a warning for each unnamed volume, unless it is there to show a folder of the image."""
    volumes = list(service.sections("volumes"))
    bound = {PurePosixPath(volume.text("target")) for volume in volumes if volume.text("type") == "bind"}
    for volume in volumes:
        target = PurePosixPath(volume.text("target"))
        is_unnamed = volume.text("type") == "volume" and not volume.text("source") and target.is_absolute()
        shows_image = target.name == "node_modules" or not bound.isdisjoint(target.parents)
        if is_unnamed and not shows_image and not volume.flag("read_only"):
            name = "-".join(re.findall("[A-Za-z0-9]+", f"{key} {target}"))
            yield volume.warning(
                "",
                f"the data in {target} is lost with each task, because the volume has no name: write "
                f"`{name}:{target}`, and `{name}: {{}}` in the section `volumes`",
            )


def _short_start(check: Section) -> Iterator[str]:
    if check.flag("disable") or "start_period" in check or check.texts("test") == ["NONE"]:
        return
    allowed = (check.duration("interval") or HEALTH_INTERVAL) * (check.whole("retries") or HEALTH_RETRIES)
    if allowed < _SHORT_START:
        yield check.warning(
            "",
            f"unlike with Compose, a task is stopped if it is not healthy about {format_duration(allowed)} after its "
            "start: add a time for the start, like `start_period: 2m`",
        )
