"""The patterns of a file `.dockerignore`, with the meaning that Docker gives them (moby/patternmatcher)."""

import posixpath
import re
from typing import NamedTuple

from core.errors import InvalidArgument

_TOKEN = re.compile(r"\*\*/?|\[(?:\\.|[^\]\\])+\]|\\.|.", re.DOTALL)
_WILDCARD = re.compile(r"[*?\[\\]")


class _Pattern(NamedTuple):
    is_exception: bool
    start: str
    """The text before the first wildcard."""
    expression: re.Pattern[str]
    """Matches the paths that the pattern names, and all paths below them."""


class Ignored:
    """Paths are relative to the context, and use `/`. Raises InvalidArgument for a malformed pattern."""

    def __init__(self, text: str) -> None:
        lines = (line.strip() for line in text.split("\n") if not line.startswith("#"))
        self._patterns = [_parsed(line) for line in lines if line]

    def has(self, path: str) -> bool:
        """Return whether `path` is left out. The last pattern that matches the path or a parent decides."""
        last = next((pattern for pattern in reversed(self._patterns) if pattern.expression.match(path)), None)
        return last is not None and not last.is_exception

    def may_keep_below(self, folder: str) -> bool:
        """Return whether an exception may name a path in the ignored `folder`."""
        below = f"{folder}/"
        for pattern in reversed(self._patterns):
            if pattern.expression.match(folder):
                break
            if pattern.is_exception and (pattern.start.startswith(below) or below.startswith(pattern.start)):
                return True
        return False


def _parsed(line: str) -> _Pattern:
    text = line.removeprefix("!").strip()
    tokens = _TOKEN.findall(path := posixpath.normpath(text).lstrip("/") or "/")
    try:
        if not text or "[" in tokens or "\\" in tokens:
            raise re.error("incomplete")
        parts = [_expression(token, is_last=number == len(tokens)) for number, token in enumerate(tokens, 1)]
        if tokens[0] == "**" and not _WILDCARD.search(path[2:]):  # `**.md` matches every path with this end
            parts[0] = ".*"
        expression = re.compile("".join(parts) + r"(?:/|\Z)", re.DOTALL)
    except re.error:
        raise InvalidArgument(f"invalid pattern {line!r}: correct or remove this line") from None
    return _Pattern(line.startswith("!"), _WILDCARD.split(path)[0], expression)


def _expression(token: str, is_last: bool) -> str:
    if token.startswith("**"):
        return ".*" if is_last else "(?:.*/)?"
    if token.startswith("["):
        members = re.findall(r"\\?(.)(?:-\\?(.))?", token[1:-1].removeprefix("^"), re.DOTALL)
        ranges = "".join("-".join(map(re.escape, filter(None, member))) for member in members)
        return f"[{'^' * token.startswith('[^')}{ranges}]"
    return {"*": "[^/]*", "?": "[^/]"}.get(token) or re.escape(token[-1])
