"""The reasons why nodes cannot run a task. Most reasons end with a command that helps."""

import re

from pyswarm.dashboard.cluster import Json
from pyswarm.dashboard.views.parts import cell

_COMMAND = ": pyswarm "
_QUOTED = re.compile(r"`((?:pyswarm|docker) [^`]+)`")


def split_reason(reason: str) -> Json:
    """Split the reason into its text and the command that helps, so that the user can copy the command."""
    text, found, command = reason.rpartition(_COMMAND)
    return {**with_commands(text), "command": f"pyswarm {command}"} if found else with_commands(reason)


def with_commands(text: str) -> Json:
    """Return a cell in which the user can copy the commands between backticks."""
    parts = _QUOTED.split(text)
    spans = [{"command": part} if number % 2 else part for number, part in enumerate(parts) if part]
    return {"spans": spans} if len(parts) > 1 else cell(text)
