"""Compares and describes the versions of pyswarm that nodes run."""

import re
from collections.abc import Iterable

from core.words import shortened

FORMER_HEARTBEAT = "pyswarm.former-heartbeat"
"""The cluster's label during an upgrade: its heartbeat period (ns) before the upgrade has raised it."""
FORMER_AVAILABILITY = "pyswarm.former-availability"
"""A node's label during its reboot: its availability before the upgrade has drained it."""
_LONGEST_LIST = 100
"""In bytes."""


def order_of(version: str) -> tuple[tuple[int, ...], bool]:
    """Return a key that sorts versions such as `0.3.0`, `0.4.0.dev0` and `0.4.0`. An empty version comes first."""
    release = re.match(r"[0-9.]*", version)
    return tuple(map(int, re.findall("[0-9]+", release[0] if release else ""))), "dev" not in version


def mixed_versions(nodes: Iterable[tuple[str, str]]) -> str:
    """Return which nodes run which version, or an empty text if all run the same. `nodes` are names and versions."""
    names: dict[str, list[str]] = {}
    for name, version in sorted(nodes):
        names.setdefault(version, []).append(name)
    listed = (
        f"{version or '0.2.0 or earlier'} on {shortened(', '.join(names[version]), _LONGEST_LIST)}"
        for version in sorted(names, key=order_of)
    )
    return f"the nodes run different versions of pyswarm: {'; '.join(listed)}" if len(names) > 1 else ""
