"""Warnings about valid settings that have no effect or that no node can satisfy."""

from collections.abc import Iterator
from difflib import get_close_matches

from core.model import Placement, TaskSpec
from core.words import pluralize
from manager.rules.constraints import FIELDS, LABELS, Constraint, is_known, is_label, parse_constraints

_SIMILARITY = 0.8
_MAX_WARNINGS = 5
"""The maximum number of constraints that get their own warning. Each warning needs a search for similar keys, which
blocks the API's event loop."""
_KEYS = ", ".join([*FIELDS, *(f"{kind}NAME" for kind in LABELS)])


def warnings_on(spec: TaskSpec) -> list[str]:
    """Return warnings about settings in a valid spec that have no effect or that no node can satisfy."""
    placement = spec.placement or Placement()
    return [*_unknown_constraints(placement), *_ignored_preferences(placement), *_named_resources(spec)]


def _unknown_constraints(placement: Placement) -> Iterator[str]:
    unknown = [constraint for constraint in parse_constraints(placement.constraints) if not is_known(constraint.key)]
    for constraint in unknown[:_MAX_WARNINGS]:
        yield f"{reason(constraint)}; no node matches it"
    more = len(unknown) - _MAX_WARNINGS
    if more > 0:
        yield f"{more} more {pluralize(more, 'constraint')} with an unknown key"


def _ignored_preferences(placement: Placement) -> Iterator[str]:
    ignored = [key for key in placement.preferences if not is_label(key)]
    if not ignored:
        return
    keys = ", ".join(ignored[:_MAX_WARNINGS])
    if len(ignored) > _MAX_WARNINGS:
        keys += ", ..."
    yield f"tasks are not spread over {keys}: use a node label, such as node.labels.zone"


def _named_resources(spec: TaskSpec) -> Iterator[str]:
    if spec.resources is None or spec.resources.reservations is None:
        return
    named = next((item for item in spec.resources.reservations.generic if item.id), None)
    if named is not None:
        yield (
            f"no node can satisfy {named.kind}={named.id}, because resources cannot be requested by name: request a "
            f"number, such as {named.kind}=1"
        )


def reason(constraint: Constraint) -> str:
    """Return what is wrong with a constraint that has an unknown key, and a suggestion."""
    suggestion = _similar_key(constraint.key)
    advice = f"did you mean {suggestion}?" if suggestion else f"valid keys: {_KEYS}"
    return f"constraint {constraint} has an unknown key ({advice})"


def _similar_key(key: str) -> str:
    for known in get_close_matches(key.lower(), FIELDS, 1, _SIMILARITY):
        return known
    *words, name = key.split(".", 2)
    for known in get_close_matches(".".join(words).lower() + ".", LABELS, 1, _SIMILARITY):
        return known + name
    return ""
