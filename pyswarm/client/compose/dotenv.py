"""Reads and writes `.env`, `env_file` and `label_file` by Compose's rules.

    # a comment
    export NAME=text # a comment      `export` has no effect, and `:` may replace `=`
    NAME='text'                       unchanged; may have several lines
    NAME="text\n${OTHER}"             with escapes and variables; may have several lines
    NAME                              the value of the variable NAME, if it is set

Messages name a line by its number, because its text may be secret.
"""

import re
from collections import ChainMap
from collections.abc import Iterator, Mapping
from itertools import count
from typing import NamedTuple

from core.settings.stacks import VARIABLE_NAME
from pyswarm.client.compose.document import Place, StackError
from pyswarm.client.compose.interpolation import MAX_VARIABLES, MalformedVariable, Substitution, VariableError

_BLANK = "[\t\v\f\r \x85\xa0]*"
_COMMENT_OR_START = re.compile(r"#[^\n]*|(\S)")
"""No pattern repeats a group, because `re` would need memory for each repetition."""
_NAME = re.compile(rf"(?:export[\t\f\r ]+)?(?P<name>{VARIABLE_NAME}){_BLANK}(?:(?P<separator>[=:]){_BLANK}|(?=\n)|\Z)")
_PAIR_OR_QUOTE = re.compile(r"""\\.|["']""", re.DOTALL)
_REST_OF_LINE = re.compile(r"[^\n]*")
_PAIR = re.compile(r"\\(.)", re.DOTALL)
_ESCAPE = re.compile(r'\\(?:([abfnrtv$"\\])|0([0-9]{0,3}))')
_ESCAPES = dict(zip('abfnrtv"\\', '\a\b\f\n\r\t\v"\\', strict=True)) | {"$": "$$"}
_PLAIN = re.compile(r"[\w@%+=:,./-]*", re.ASCII)
_NEEDS_ESCAPE = re.compile(r'[\x00-\x1f\x7f-\x9f"\\$]')
_OCTAL = re.compile("[0-3][0-7]{2}")


class MalformedLine(StackError):
    """A line that is not in Compose's grammar."""


class Assignment(NamedTuple):
    place: Place
    name: str
    value: str | None
    """None if the line has only a name, and the variable is not set."""
    written: str | None
    """The value as it is in the file. None if the line has only a name."""
    has_unset_variable: bool = False
    has_variables: bool = False

    def warnings(self) -> Iterator[str]:
        # The variable's name is left out: it may be the part of a password that follows a dollar sign.
        if self.has_unset_variable:
            yield (
                f"{self.place}: the value of {self.name} uses a variable that is not set, so that part is empty; "
                "for a dollar sign, put the value in single quotes"
            )


def assignments(text: str, file: str, variables: Mapping[str, str], earlier: Mapping[str, str]) -> list[Assignment]:
    """Return the assignments in `text`. Raises StackError.

    A variable in a value comes from `variables`, else from the lines above, else from `earlier`.
    """
    own: dict[str, str] = {}
    substitution = Substitution(ChainMap(dict(variables), own, dict(earlier)))
    found: list[Assignment] = []
    position, counted, line = 0, 0, 1
    for number in count(1):
        start = _next_start(text, position)
        if start is None:
            break
        line += text.count("\n", counted, start)
        counted = start
        if number > MAX_VARIABLES:
            raise StackError(Place(file, line), "", f"the file has more than {MAX_VARIABLES} variables")
        assignment, position = _assignment(text, counted, Place(file, line), variables, substitution)
        found.append(assignment)
        if assignment.value is not None:
            own[assignment.name] = assignment.value
    return found


def line_for(name: str, value: str) -> str:
    """Return one line from which `assignments` reads this value."""
    if _PLAIN.fullmatch(value):
        return f"{name}={value}"
    if value.isprintable() and "'" not in value and "\\" not in value:
        return f"{name}='{value}'"
    return f'{name}="{_NEEDS_ESCAPE.sub(_escaped, value)}"'


def _escaped(character: re.Match[str]) -> str:
    letters = (letter for letter, text in _ESCAPES.items() if text[0] == character[0])
    return "\\" + next(letters, f"0{ord(character[0]):03o}")


def _next_start(text: str, position: int) -> int | None:
    """Return the position of the next character that is neither white space nor in a comment."""
    return next((found.start() for found in _COMMENT_OR_START.finditer(text, position) if found[1]), None)


def _written_value(text: str, position: int) -> str | None:
    """Return the value at `position`, with its quotes; None if the closing quote is missing."""
    if not text.startswith(('"', "'"), position):
        return next(_REST_OF_LINE.finditer(text, position))[0]
    ends = (found.end() for found in _PAIR_OR_QUOTE.finditer(text, position + 1) if found[0] == text[position])
    end = next(ends, None)
    return None if end is None else text[position:end]


def _assignment(
    text: str, position: int, place: Place, variables: Mapping[str, str], substitution: Substitution
) -> tuple[Assignment, int]:
    """Return the assignment at `position`, and its end."""
    start = _NAME.match(text, position)
    if start is None:
        raise MalformedLine(place, "", "invalid variable name: write the line like KEY=VALUE")
    name = start["name"]
    if not start["separator"]:
        return Assignment(place, name, variables.get(name), None), start.end()
    written = _written_value(text, start.end())
    if written is None:
        raise MalformedLine(place, "", "a closing quote is missing")
    end = start.end() + len(written)
    if written.startswith("'"):
        return Assignment(place, name, _unquoted(written), written), end
    if written.startswith('"'):
        value = _ESCAPE.sub(_unescaped, _unquoted(written))
    else:
        value = written.partition(" #")[0].rstrip()
    try:
        value = substitution.apply(value)
    except VariableError as error:
        raise (MalformedLine if isinstance(error, MalformedVariable) else StackError)(place, "", str(error)) from None
    return Assignment(place, name, value, written, bool(substitution.missing), bool(substitution.found)), end


def _unquoted(written: str) -> str:
    quote = written[0]
    return _PAIR.sub(lambda pair: quote if pair[1] == quote else pair[0], written[1:-1])


def _unescaped(escape: re.Match[str]) -> str:
    letter, digits = escape.groups()
    if letter:
        return _ESCAPES[letter]
    return chr(int(digits, 8)) if _OCTAL.fullmatch(digits) else f"\\{digits}"
