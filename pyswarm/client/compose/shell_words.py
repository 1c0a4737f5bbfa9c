"""Splits the text of `command` or `entrypoint` into words.

Quotes and spaces have the same meaning as in a shell. After a backslash, the next character is ordinary text, also in
double quotes. Outside quotes, a backslash at the end of a line continues the line; `docker stack` and Compose would
keep the line feed. The two programs differ in the points that `_DIFFERENCES` lists.
"""

import re
from typing import NamedTuple

from core.errors import InvalidArgument
from pyswarm.client.compose.document import Place
from pyswarm.client.compose.readings import Difference, Readings

_QUOTED = r"""(?P<escaped>\\.)|"(?P<double>(?:\\.|[^"\\])*)"|'(?P<single>[^']*)'"""
_ESCAPED = re.compile(r"\\(.)", re.DOTALL)


class _Grammar(NamedTuple):
    space: re.Pattern[str]
    part: re.Pattern[str]
    """A part of a word."""
    escapes: dict[str, str]
    operators: tuple[str, ...]
    """These end the command."""


_DOCKER = _Grammar(
    re.compile(r"(?:[ \t\r\n]+|\\\n|#[^\n]*)*"), re.compile(rf"""{_QUOTED}|[^ \t\r\n"'\\]+""", re.DOTALL), {}, ()
)
_COMPOSE = _Grammar(
    re.compile(r"(?:[ \t\r\n]+|\\\n)*"),
    re.compile(
        rf"""{_QUOTED}|`(?:\\.|[^`\\])*`|\$\((?:\\.|[^()\\])*\)|[^ \t\r\n"'\\`()$;&|<>]+|\$""",
        re.DOTALL,
    ),
    {"n": "\n", "t": "\t"},
    (";", "&", "|", "<", ">"),
)
_DIFFERENCES = {
    r"(^|\s)#": Difference("ends the line at a word that begins with `#`", "keeps the word"),
    r"\\[nt]": Difference(r"reads `\n` and `\t` as letters", "reads them as a line feed and a tab"),
    r"`|\$\(": Difference("splits text in backticks or `$(...)` at spaces", "keeps it as one word"),
    r"[;&|<>]": Difference("passes `;`, `&`, `|`, `<` and `>` as arguments", "drops them with all that follows"),
}


def words_of(text: str, place: Place, key: str, readings: Readings) -> list[str]:
    """Return the words in the file's reading, or in the only possible one. Raises InvalidArgument for an open quote."""
    docker, compose = _split(text, _DOCKER), _split(text, _COMPOSE)
    if docker is None or compose is None:
        if (only := compose if docker is None else docker) is None:
            raise InvalidArgument("cannot split the text into words: a closing quote is missing")
        return only
    found = [difference for pattern, difference in _DIFFERENCES.items() if re.search(pattern, text)]
    difference = Difference(" and ".join(item.docker for item in found), " and ".join(item.compose for item in found))
    return readings.choose(docker, compose, place, key, difference)


def _split(text: str, grammar: _Grammar) -> list[str] | None:
    """Return None if the text is malformed."""
    words: list[str] = []
    position = 0
    while True:
        space = grammar.space.match(text, position)
        position = space.end() if space else position
        parts = []
        while part := grammar.part.match(text, position):
            parts.append(_content(part, grammar.escapes))
            position = part.end()
        word, following = "".join(parts), text[position : position + 1]
        is_descriptor = following == ">" and word.isascii() and word.isdigit()
        if parts and not is_descriptor:
            words.append(word)
        if not following or following in grammar.operators:
            return words
        if following not in " \t\r\n":
            return None


def _content(part: re.Match[str], escapes: dict[str, str]) -> str:
    if part["single"] is not None:
        return part["single"]
    if part["escaped"] is None and part["double"] is None:
        return part[0]
    text = part["double"] or (part["escaped"] or "").replace("\\\n", "")
    return _ESCAPED.sub(lambda match: escapes.get(match[1], match[1]), text)
