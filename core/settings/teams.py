"""Roles, and the rule by which a team owns objects: their names begin with one of its stacks."""

import re
from collections.abc import Callable
from dataclasses import replace
from enum import IntEnum
from math import ceil
from posixpath import normpath
from typing import NamedTuple

from core.errors import InvalidArgument
from core.model import ResourceRequirements, Resources, RunOptions, TaskSpec, TeamSpec
from core.settings.label_families import quoted
from core.units import format_size

_NAME = re.compile(r"(?=.{1,40}\Z)(?!cache\Z|pyswarm)[a-z0-9]+(?:-[a-z0-9]+)*", re.DOTALL)
_STACK = re.compile(r"[^_./]*")
ROOT_EXCEPTIONS = ("bind:", "device:", "cap:", "label:pyswarm.", "label:io.pyswarm.", "label:*", "network:host")
"""With an exception that begins like this, deployers may become root on the nodes."""
BUILD = "build"
"""The exception with which deployers may build on a node."""
NAME_RULE = "use up to 40 lower-case letters, digits and single hyphens, and neither `cache` nor `pyswarm...`"


class Resource(NamedTuple):
    """One part of a quota."""

    flag: str
    key: str
    """Its name in the API."""
    noun: str
    show: Callable[[int], str] = str
    hint: str = ""
    """Further sentences for the error about an exceeded quota."""
    as_argument: Callable[[int], str] = str
    """Returns a value of the flag that is at least the amount."""


def _in_mebibytes(size: int) -> str:
    return f"{ceil(size / (1 << 20))}M"


def _in_cpus(nano_cpus: int) -> str:
    return f"{ceil(nano_cpus / 10**7) / 100:g}"


_KEPT_IMAGES = ". A deployment needs room for three versions: the new one, the running one, and that for a rollback"
RESOURCES = (
    Resource("tasks", "Tasks", "tasks"),
    Resource("cpus", "NanoCPUs", "CPUs", lambda nano_cpus: f"{nano_cpus / 1e9:g}", as_argument=_in_cpus),
    Resource("memory", "MemoryBytes", "memory", format_size, as_argument=_in_mebibytes),
    Resource("images", "ImageBytes", "images", format_size, _KEPT_IMAGES, _in_mebibytes),
    Resource("objects", "Objects", "objects"),
)
"""In the order of the fields of `Quota`."""


class Access(IntEnum):
    """A role. Each has the rights of those before it."""

    NONE = 0
    VIEWER = 1
    DEPLOYER = 2
    ADMIN = 3

    def __str__(self) -> str:
        return self.name.lower()


def parse_grant(text: str) -> tuple[Access, str]:
    """Return the role and the team's name, which is empty for `admin`. Raises InvalidArgument."""
    role, _, team = text.partition(":")
    if text == "admin":
        return Access.ADMIN, ""
    if role in ("viewer", "deployer") and team:
        return Access[role.upper()], team
    raise InvalidArgument(f"invalid grant {quoted(text)}: write viewer:TEAM, deployer:TEAM or admin")


def is_team_name(name: str) -> bool:
    """Return whether a team, or one of its stacks, can have this name."""
    return _NAME.fullmatch(name) is not None


def stack_of(name: str) -> str:
    """Return the stack to which an object with this name belongs: `shop` for `shop_db`, `shop.data` and `Shop/web`."""
    found = _STACK.match(name)
    assert found is not None
    return found[0].lower()


def matches_pattern(pattern: str, name: str) -> bool:
    """Return whether the name equals the pattern, in which a final `*` stands for any text."""
    if pattern.endswith("*"):
        return name.startswith(pattern.removesuffix("*"))
    return name == pattern


def owns(team: TeamSpec, stack: str) -> bool:
    """Return whether the team owns this stack."""
    for pattern in team.stacks:
        if matches_pattern(pattern, stack):
            return is_team_name(stack)
    return False


def is_own(team: TeamSpec, name: str) -> bool:
    """Return whether the team owns the object with this name."""
    return owns(team, stack_of(name))


def covers(domain: str, host: str) -> bool:
    """Return whether a team's domain includes a host name or wildcard. `*.example.com` includes all names below."""
    return host.endswith(domain[1:]) if domain.startswith("*.") else host == domain


def port_range(text: str) -> range:
    """Return the ports of `8000` or `8000-8099`; none if the text is invalid."""
    found = re.fullmatch(r"([1-9][0-9]{0,4})(?:-([0-9]{1,5}))?", text)
    if found is None:
        return range(0)
    first = int(found[1])
    last = int(found[2] or first)
    return range(first, last + 1)


def limits_of(team: TeamSpec, spec: TaskSpec) -> Resources:
    """Return a task's limits, with the team's defaults where it has none. A default grows to the task's reservation."""
    resources = spec.resources or ResourceRequirements()
    own = resources.limits or Resources()
    reserved = resources.reservations or Resources()
    options = spec.container.run_options or RunOptions()
    default_cpus = _default_limit(team.limits.nano_cpus, reserved.nano_cpus)
    if options.cpu_quota or options.cpu_period:
        default_cpus = 0  # the engine refuses these options together with a CPU limit
    return replace(
        own,
        nano_cpus=own.nano_cpus or default_cpus,
        memory_bytes=own.memory_bytes or _default_limit(team.limits.memory_bytes, reserved.memory_bytes),
        pids=own.pids or team.limits.pids,
    )


def _default_limit(of_team: int, reserved: int) -> int:
    return max(of_team, reserved) if of_team else 0


def is_system_path(target: str) -> bool:
    """Return whether the runtime may use this path of a container while it confines the container."""
    return re.match(r"/(proc|sys|dev(?!/shm(/|\Z)))(/|\Z)", normpath(f"/{target.lstrip('/')}")) is not None
