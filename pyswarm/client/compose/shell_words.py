"""Splits the text of `command` or `entrypoint` into words, as `docker stack deploy` does.

Quotes and spaces have the same meaning as in a shell. After a backslash, the next character is ordinary text, also in
double quotes. `#` at the beginning of a word starts a comment. Operators such as `&&` are ordinary text. Outside
quotes, a backslash at the end of a line continues the line; `docker stack deploy` would keep the line feed.
"""

import re

from core.errors import InvalidArgument

_SPACE = re.compile(r"(?:[ \t\r\n]+|\\\n|#[^\n]*)*")
_WORD = re.compile(r"""(?:\\.|"(?:\\.|[^"\\])*"|'[^']*'|[^ \t\r\n"'\\])+""", re.DOTALL)
_PART = re.compile(r"""\\(.)|"((?:\\.|[^"\\])*)"|'([^']*)'""", re.DOTALL)
_ESCAPED = re.compile(r"\\(.)", re.DOTALL)


def split_words(text: str) -> list[str]:
    """Return the words of `text`. Raises InvalidArgument for an open quote."""
    words: list[str] = []
    position = _end_of_space(text, 0)
    while position < len(text):
        match = _WORD.match(text, position)
        end = match.end() if match else position
        if match is None or text[end : end + 1] in ('"', "'", "\\"):
            raise InvalidArgument(f"cannot split {text!r} into words: a closing quote is missing")
        words.append(_PART.sub(_content, match[0]))
        position = _end_of_space(text, end)
    return words


def _end_of_space(text: str, position: int) -> int:
    match = _SPACE.match(text, position)
    return match.end() if match else position


def _content(part: re.Match[str]) -> str:
    escaped, in_double_quotes, in_quotes = part.groups()
    if in_double_quotes is not None:
        return _ESCAPED.sub(r"\1", in_double_quotes)
    return escaped.strip("\n") if in_quotes is None else in_quotes
