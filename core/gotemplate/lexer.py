"""Splits a Go template into literal text and actions (`{{...}}`), and an action into words, in linear time."""

import re
from collections import deque
from collections.abc import Iterator

from core.gotemplate.errors import TemplateError

_WORD = re.compile(
    r"""\s*(?P<word>"(?:[^"\\]|\\.)*"|`[^`]*`|:=|=|,|\(|\)(?:\.\w+)*|\||-?\d+(?:\.\d+)?|\$?\w*(?:\.\w+)+|\$\w*|\.|\w+)"""
)


def pieces(text: str) -> Iterator[tuple[bool, str]]:
    """Yield (is_action, text) for each part of a template.

    Comments are left out. White space is trimmed at `{{- ` and ` -}}`. Raises TemplateError for an action without an
    end.
    """
    position = 0
    trims_next_literal = False
    while (opening := text.find("{{", position)) >= 0:
        literal = text[position:opening]
        if trims_next_literal:
            literal = literal.lstrip()
        start = opening + len("{{")
        if text.startswith("- ", start):
            literal = literal.rstrip()
            start += len("- ")
        yield False, literal

        end = _end(text, start)
        inside = text[start:end]
        trims_next_literal = inside.endswith(" -")
        action = inside.removesuffix(" -").strip()
        if not action.startswith("/*"):
            yield True, action
        position = end + len("}}")
    rest = text[position:]
    if trims_next_literal:
        rest = rest.lstrip()
    yield False, rest


def words(text: str) -> deque[str]:
    """Return the words of an action. Raises TemplateError for an invalid character."""
    found: deque[str] = deque()
    position, end = 0, len(text.rstrip())
    while position < end:
        match = _WORD.match(text, position)
        if match is None:
            raise TemplateError(f"unexpected {text[position:].strip()[:1]!r} in {text!r}")
        found.append(match["word"])
        position = match.end()
    return found


def _end(text: str, position: int) -> int:
    """Return the position of the `}}` that ends the action whose text begins at `position`."""
    while text[position : position + 1].isspace():
        position += 1
    if text.startswith("/*", position):
        return _comment_end(text, position)
    while position < len(text):
        if text.startswith("}}", position):
            return position
        character = text[position]
        if character == '"':
            position = _string_end(text, position)
        elif character == "`":
            position = _find(text, "`", position + 1) + 1
        else:
            position += 1
    raise TemplateError("unclosed action")


def _comment_end(text: str, position: int) -> int:
    after = _find(text, "*/", position + len("/*")) + len("*/")
    end = _find(text, "}}", after)
    if text[after:end].strip() not in ("", "-"):
        raise TemplateError("comment ends before closing delimiter")
    return end


def _string_end(text: str, position: int) -> int:
    """Return the position after the string that begins at `position`."""
    position += 1
    while position < len(text):
        character = text[position]
        if character == '"':
            return position + 1
        position += 2 if character == "\\" else 1
    raise TemplateError("unclosed action")


def _find(text: str, mark: str, position: int) -> int:
    found = text.find(mark, position)
    if found < 0:
        raise TemplateError("unclosed action")
    return found
