"""Cells for the product's own texts, which name commands, keys and pages of the manual."""

import re

from pyswarm.common.manual import manual_files
from pyswarm.dashboard.views.parts import Cell, View, cell

_MARKED = re.compile(r"(`[^`\n]+`|(?<![\w/.-])docs/[a-z/-]+\.md(?:#[a-z0-9-]+)?)")
_OPERATORS = frozenset(";|&$()\\")
"""A message can quote a user's text. With a shell's operators, it stays text, so that it does not look like advice."""


def with_command(text: str, command: str, link: View | None = None) -> View:
    """Return a cell for a text that ends with `command`, which may be empty. The user can copy it, or gets `link`."""
    if not command:
        return marked_up(text)
    words = marked_up(text.removesuffix(f": {command}"))
    return {**words, "link": link} if link else {**words, "command": command}


def marked_up(text: str) -> View:
    """Return a cell with code for what is between backticks, commands to copy, and links to the manual."""
    parts = _MARKED.split(text)
    spans = [_span(part) if number % 2 else part for number, part in enumerate(parts) if part]
    return cell(text) if all(isinstance(span, str) for span in spans) else {"spans": spans}


def _span(marked: str) -> Cell:
    if not _OPERATORS.isdisjoint(marked):
        return marked
    if marked.startswith(("`pyswarm ", "`docker ")):
        return {"command": marked.strip("`")}
    if marked.startswith("`"):
        return {"code": marked.strip("`")}
    return cell(marked, href=f"/{marked}") if marked.partition("#")[0] in manual_files() else marked
