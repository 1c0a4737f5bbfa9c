"""Plurals and shortened texts for messages."""

from collections.abc import Iterable

_LONGEST_LIST = 200
"""The maximum length of a list of names, in bytes."""


def pluralize(number: float, noun: str) -> str:
    """Return `noun` in the form that follows `number`: 1 task, 2 tasks, 0.5 CPUs, 0 nodes."""
    return noun if number == 1 else f"{noun}s"


def absent_nodes(names: Iterable[str]) -> str:
    """Return a text with the names of nodes that are down, and what to do."""
    listed = shortened(", ".join(names), _LONGEST_LIST)
    return f"nodes that are down: {listed}. Start them, or remove them with `pyswarm node rm`"


def shortened(text: str, most: int) -> str:
    """Return `text` cut to about `most` bytes of UTF-8, with the number of omitted characters.

    A list such as `a, b, c` is cut between two items: `a and 2 more`.
    """
    data = text.encode(errors="replace")
    if len(data) <= most:
        return text
    kept = data[:most].decode(errors="ignore")
    items, comma, _ = kept.rpartition(", ")
    if comma and len(items) > len(kept) // 2:
        return f"{items} and {text.count(', ', len(items))} more"
    left_out = len(text) - len(kept)
    return f"{kept}... ({left_out} more {pluralize(left_out, 'character')})"
