"""Warnings about valid settings that have no effect or that no node can satisfy."""

from difflib import get_close_matches

from core.model import Placement, TaskSpec
from core.words import pluralize
from manager.queries.constraints import FIELDS, LABELS, Constraint, is_known, is_label, parse_constraints

_SIMILARITY = 0.8
_MAX_WARNINGS = 5
"""The maximum number of constraints that get their own warning. Each warning needs a search for similar keys, which
blocks the API's event loop."""
_KEYS = ", ".join([*FIELDS, *(f"{kind}NAME" for kind in LABELS)])


def warnings_on(spec: TaskSpec) -> list[str]:
    """Return warnings about settings in a valid spec that have no effect or that no node can satisfy."""
    placement = spec.placement or Placement()
    unknown = [constraint for constraint in parse_constraints(placement.constraints) if not is_known(constraint.key)]
    warnings = [f"{reason(constraint)}; no node matches it" for constraint in unknown[:_MAX_WARNINGS]]
    if more := len(unknown[_MAX_WARNINGS:]):
        warnings.append(f"{more} more {pluralize(more, 'constraint')} with an unknown key")
    if ignored := [key for key in placement.preferences if not is_label(key)]:
        keys = ", ".join([*ignored[:_MAX_WARNINGS], *(["..."] if len(ignored) > _MAX_WARNINGS else [])])
        warnings.append(f"tasks are not spread over {keys}: use a node label, such as node.labels.zone")
    reserved = spec.resources.reservations if spec.resources is not None else None
    if named := [item for item in (reserved.generic if reserved is not None else ()) if item.id]:
        kind, name = named[0].kind, named[0].id
        warnings.append(
            f"no node can satisfy {kind}={name}, because resources cannot be requested by name: request a number, such "
            f"as {kind}=1"
        )
    return warnings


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
