"""Texts for a team's usage and quota. This module does no I/O."""

from collections.abc import Mapping
from typing import NamedTuple, cast

from core.settings.teams import Resource
from pyswarm.common import api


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
