"""Texts for a team's usage and quota. This module does no I/O."""

from collections.abc import Mapping
from typing import NamedTuple, cast

from core.units import format_size
from pyswarm.common import api
lazy from core.settings.teams import Resource


class Amount(NamedTuple):
    text: str
    """Such as `3 / 10`, or `3` without a quota."""
    is_exhausted: bool


def amount_of(resource: Resource, usage: api.Quota, quota: api.Quota) -> Amount:
    """Return how much of a resource's quota a team uses."""
    used = cast(Mapping[str, int], usage)[resource.key]
    allowed = cast(Mapping[str, int], quota)[resource.key]
    if not allowed:
        return Amount(resource.show(used), is_exhausted=False)
    return Amount(f"{resource.show(used)} / {resource.show(allowed)}", is_exhausted=used >= allowed)


def limits_text(limits: api.TaskLimits) -> str:
    texts = []
    if limits["NanoCPUs"]:
        texts.append(f"{limits['NanoCPUs'] / 1e9:g} CPUs")
    if limits["MemoryBytes"]:
        texts.append(f"{format_size(limits['MemoryBytes'])} of memory")
    if limits["Pids"]:
        texts.append(f"{limits['Pids']} processes")
    if limits["LogBytes"]:
        texts.append(f"{format_size(limits['LogBytes'])} of logs")
    return ", ".join(texts) or "none"


def default_limit_notes(review: api.PolicyReview) -> list[str]:
    """Return one note for each group of services that get the same default limits."""
    groups: dict[str, list[str]] = {}
    for name, limits in review["DefaultLimits"].items():
        groups.setdefault(limits_text(limits), []).append(name)
    return [
        f"note: by the defaults of team {review['Team']}, each task of {', '.join(names)} is limited to {text}"
        for text, names in groups.items()
    ]
