"""Adds the user's --host or --context to the commands that messages suggest.

Otherwise, a copied command would reach this machine's daemon, or the cluster of the current context.
"""

import re
import shlex

_COMMAND = re.compile(
    r"(?<![^\s`])pyswarm (?=(?:config|env|image|network|node|notify|secret|service|stack|task|volume) [a-z]"
    r"|(?:ca|update) --|(?:backup|status)(?:`|$))",
    re.MULTILINE,
)
"""Matches commands for the whole cluster. Others, such as `pyswarm leave`, are meant for a certain node."""
_flags: list[str] = []


def set_hint_flags(*flags: str) -> None:
    _flags[:] = flags


def with_hint_flags(text: str) -> str:
    return _COMMAND.sub(lambda _: f"pyswarm {shlex.join(_flags)} ", text) if _flags else text
