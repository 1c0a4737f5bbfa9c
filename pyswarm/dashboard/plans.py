"""A change as its dialog shows it: the command, its effect, and what happens to data."""

import shlex
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from core.settings.hazards import HazardCode
from pyswarm.common import api
from pyswarm.dashboard.views.parts import View
from pyswarm.dashboard.views.reasons import marked_up

DETACH = ("--detach",)
_HARMLESS = (HazardCode.MOVED, HazardCode.LEFT_OVER)
_HARMLESS_IN_DRAIN = (*_HARMLESS, HazardCode.RESTARTED)
"""To restart tasks on other nodes is the purpose of a drain."""


class Rollback(NamedTuple):
    stack: str
    number: int
    """0 for the state before the last deployment."""


@dataclass(frozen=True)
class Plan:
    command: Sequence[str]
    """The arguments of `pyswarm`."""
    effect: str
    """What happens to the tasks."""
    is_risky: bool = False
    """Whether tasks may stop without a replacement."""
    flags: Sequence[str] = ()
    """Further arguments, which the page does not show, such as `--detach`."""
    continues: bool = False
    """Whether the command only starts a copy of data or a release, which can still fail."""
    notes: Sequence[str] = ()
    """What happens to data."""
    proposal: api.Proposal | None = None
    """The change, for the managers to judge."""
    rollback: Rollback | None = None
    """Set in place of `proposal`, which follows from a dry run."""

    def with_hazards(self, hazards: Sequence[api.Hazard]) -> Plan:
        harmless = _HARMLESS_IN_DRAIN if "UpdatedNode" in (self.proposal or {}) else _HARMLESS
        is_harmful = any(hazard["Code"] not in harmless for hazard in hazards)
        warnings = dict.fromkeys(hazard["Message"] for hazard in hazards)
        return replace(self, notes=[*warnings, *self.notes], is_risky=self.is_risky or is_harmful)

    def show(self) -> View:
        shown: View = {"command": shlex.join(["pyswarm", *self.command]), "effect": self.effect, "risky": self.is_risky}
        if self.continues:
            shown["continues"] = True
        return shown | ({"notes": [marked_up(note) for note in self.notes]} if self.notes else {})
