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
from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple

from core.settings.stacks import VARIABLE_NAME
from pyswarm.client.compose.document import Place, StackError
from pyswarm.client.compose.interpolation import MalformedVariable, Substitution, VariableError

_BLANK = "[\t\v\f\r \x85\xa0]*"
_GAP = re.compile(r"(?:\s+|#[^\n]*)*")
_NAME = re.compile(rf"(?:export[\t\f\r ]+)?(?P<name>{VARIABLE_NAME}){_BLANK}(?:(?P<separator>[=:]){_BLANK}|(?=\n)|\Z)")
_VALUE = re.compile(r""""((?:\\.|[^"\\])*)"|'((?:\\.|[^'\\])*)'|(?!["'])([^\n]*)""", re.DOTALL)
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


def assignments(
    text: str,
    file: str,
    variables: Mapping[str, str],
    earlier: Mapping[str, str],
    on_malformed: Callable[[MalformedLine], object] | None = None,
) -> list[Assignment]:
    """Return the assignments in `text`. Raises StackError.

    A variable in a value comes from `variables`, else from the lines above, else from `earlier`. With `on_malformed`,
    a malformed line is reported and skipped.
    """
    own: dict[str, str] = {}
    substitution = Substitution(ChainMap(dict(variables), own, dict(earlier)))
    found: list[Assignment] = []
    position, counted, line = 0, 0, 1
    while (gap := _GAP.match(text, position)) and gap.end() < len(text):
        line += text.count("\n", counted, gap.end())
        counted = gap.end()
        try:
            assignment, position = _assignment(text, counted, Place(file, line), variables, substitution)
        except MalformedLine as error:
            if on_malformed is None:
                raise
            on_malformed(error)
            position = text.find("\n", counted) + 1 or len(text)
            continue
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
    written = _VALUE.match(text, start.end())
    if written is None:
        raise MalformedLine(place, "", "a closing quote is missing")
    in_double_quotes, in_quotes, plain = written.groups()
    if in_quotes is not None:
        return Assignment(place, name, _unquoted(in_quotes, "'"), written[0]), written.end()
    if plain is not None:
        value = plain.partition(" #")[0].rstrip()
    else:
        value = _ESCAPE.sub(_unescaped, _unquoted(in_double_quotes, '"'))
    try:
        value = substitution.apply(value)
    except VariableError as error:
        raise (MalformedLine if isinstance(error, MalformedVariable) else StackError)(place, "", str(error)) from None
    return Assignment(
        place, name, value, written[0], bool(substitution.missing), bool(substitution.found)
    ), written.end()


def _unquoted(text: str, quote: str) -> str:
    return _PAIR.sub(lambda pair: quote if pair[1] == quote else pair[0], text)


def _unescaped(escape: re.Match[str]) -> str:
    letter, digits = escape.groups()
    if letter:
        return _ESCAPES[letter]
    return chr(int(digits, 8)) if _OCTAL.fullmatch(digits) else f"\\{digits}"
