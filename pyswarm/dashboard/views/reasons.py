"""Cells for texts with commands that the user can copy."""

import re

from pyswarm.dashboard.views.parts import View, cell

_QUOTED = re.compile(r"`((?:pyswarm|docker) [^`;|&$()\\\n]+)`")
"""A message can quote a user's text, so a command must not have a shell's operators."""


def with_command(text: str, command: str, link: View | None = None) -> View:
    """Return a cell for a text that ends with `command`, which may be empty. The user can copy it, or gets `link`."""
    if not command:
        return with_commands(text)
    words = with_commands(text.removesuffix(f": {command}"))
    return {**words, "link": link} if link else {**words, "command": command}


def with_commands(text: str) -> View:
    """Return a cell in which the user can copy the commands between backticks."""
    parts = _QUOTED.split(text)
    spans = [{"command": part} if number % 2 else part for number, part in enumerate(parts) if part]
    return {"spans": spans} if len(parts) > 1 else cell(text)
