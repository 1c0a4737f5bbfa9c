"""Reads a family of service labels, such as `pyswarm.cron` and `pyswarm.cron.timezone`."""

from collections.abc import Callable, Mapping
from difflib import get_close_matches
from typing import Any

from core.errors import InvalidArgument
from core.words import shortened

Parsers = Mapping[str, Callable[[str], Any]]
"""Maps each label of a family to the function that reads its value, or raises InvalidArgument."""


class InvalidLabel(InvalidArgument):
    """Has the label's name, so that a client can point to its line in a compose file."""

    def __init__(self, label: str, problem: str, example: str = "") -> None:
        """`example` is set if another label is missing."""
        self.label = label
        self.problem = f"{problem}: add a label such as {example}" if example else problem
        self.lack = problem if example else ""
        """The problem without the advice, if another label is missing."""
        super().__init__(f"label {shortened(label, 80)}: {self.problem}")


def read_family(labels: Mapping[str, str], prefix: str, parsers: Parsers) -> dict[str, Any]:
    """Return the values of the labels that begin with `prefix`. Raise InvalidLabel for a wrong or unknown one."""
    values = {}
    for label, text in labels.items():
        if not label.lower().startswith(prefix):
            continue
        if label not in parsers:
            # With their common prefix, all labels would be similar.
            similar = get_close_matches(label.lower()[len(prefix) :], [known[len(prefix) :] for known in parsers], 1)
            advice = f"did you mean {prefix}{similar[0]}?" if similar else f"use {', '.join(parsers)}"
            raise InvalidLabel(label, f"it is unknown; {advice}")
        try:
            values[label] = parsers[label](text.strip())
        except InvalidArgument as error:
            raise InvalidLabel(label, str(error)) from None
    return values
