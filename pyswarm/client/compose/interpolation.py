"""Replaces variables such as `${TAG:-latest}` in the values of a compose file.

    $NAME, ${NAME}        the value; empty if the variable is not set
    ${NAME:-text}         `text` if the variable is not set or empty
    ${NAME:?text}         an error with `text` if the variable is not set or empty
    ${NAME:+text}         `text` if the variable is set and not empty
    $$                    a dollar sign

The colon may be left out. An empty variable then counts as set.
"""

import re
from collections.abc import Callable, Mapping
from typing import Any

from pyswarm.client.compose.document import MAX_LENGTH, Items, Place, StackError, Table, resolved

_NAME = re.compile(r"[_a-zA-Z][_a-zA-Z0-9]*", re.ASCII)
_OPERATOR = re.compile(r":?[-?+]")
_TEXT = re.compile(r"[^$}]+")
_MAX_NESTING = 50
MAX_VARIABLES = 20_000
"""The maximum number of variables in a file."""
_TYPED = re.compile(
    r"^services\.[^.]+\.(?:"
    r"deploy\.(?:replicas|placement\.max_replicas_per_node|restart_policy\.max_attempts)"
    r"|deploy\.(?:update|rollback)_config\.(?:parallelism|max_failure_ratio)"
    r"|healthcheck\.(?:retries|disable)"
    r"|ports\[\d+\]\.(?:target|published)"
    r"|volumes\[\d+\]\.(?:read_only|volume\.nocopy|tmpfs\.size)"
    r"|ulimits\..+"
    r"|init|oom_score_adj|privileged|read_only|stdin_open|tty"
    r")$"
    r"|^(?:networks|volumes|secrets|configs)\.[^.]+\.(?:attachable|external|internal)$"
)
"""At these paths, text with variables is converted to a number or boolean."""


class VariableError(Exception):
    """Text with variables that cannot be replaced."""


class _Malformed(VariableError):
    """Text that cannot be read as a variable."""


class Interpolation:
    """`missing` collects variables that are not set and have no default."""

    def __init__(self, variables: Mapping[str, str]) -> None:
        self._variables = variables
        self.missing: dict[str, Place] = {}
        self._count = self._length = 0

    def apply(self, value: Any, place: Place, path: str = "") -> Any:
        """Return a copy of `value` with its variables replaced. Keys stay unchanged. Raises StackError."""
        if isinstance(value, str) and "$" in value:
            try:
                text = self._text(value, place)
            except VariableError as error:
                raise StackError(place, path, str(error)) from None
            # Empty text stays text, so that a missing variable causes an error. `resolved` would turn empty text into
            # null, and the key's default would be used.
            return resolved(text) if text and _TYPED.search(path) else text
        if isinstance(value, Table):
            table = Table(value.place, value.replaces)
            for key, item in value.items():
                table.put(
                    key, self.apply(item, value.place_of(key), f"{path}.{key}" if path else key), value.places[key]
                )
            return table
        if isinstance(value, Items):
            items = Items(value.place, value.replaces)
            for number, (item, at) in enumerate(zip(value, value.places, strict=True)):
                items.put(self.apply(item, at, f"{path}[{number}]"), at)
            return items
        return value

    def _text(self, text: str, place: Place) -> str:
        result, _ = _Reader(text, self._value, lambda name: self.missing.setdefault(name, place)).read(0, 0, True)
        return result

    def _value(self, name: str) -> str | None:
        """Return the variable's value. Raises VariableError if the file's variables exceed a limit."""
        value = self._variables.get(name)
        self._count += 1
        self._length += len(value or "")
        if self._count > MAX_VARIABLES:
            raise VariableError(f"the file has more than {MAX_VARIABLES} variables, or a closing brace is missing")
        if self._length > MAX_LENGTH:
            raise VariableError(f"the values of the file's variables are longer than {MAX_LENGTH >> 20} MiB in total")
        return value


class _Reader:
    def __init__(self, text: str, value_of: Callable[[str], str | None], on_missing: Callable[[str], object]) -> None:
        self._text = text
        self._value_of = value_of
        self._on_missing = on_missing

    def read(self, position: int, depth: int, used: bool) -> tuple[str, int]:
        """Replace variables from `position` on. Return the text and the position of its end.

        Inside braces (`depth` above 0), the text ends at the closing brace. If `used` is false, the caller does not
        use the text, so variables may be missing.
        """
        if depth > _MAX_NESTING:
            raise VariableError(f"variables are nested more than {_MAX_NESTING} levels deep")
        parts: list[str] = []
        while position < len(self._text):
            character = self._text[position]
            if character == "}" and depth:
                return "".join(parts), position
            if character == "$":
                part, position = self._variable(position + 1, depth, used)
            else:
                match = _TEXT.match(self._text, position)
                part = match[0] if match else character
                position += len(part)
            parts.append(part)
        if depth:
            raise self._malformed()
        return "".join(parts), position

    def _variable(self, position: int, depth: int, used: bool) -> tuple[str, int]:
        """Return the value of the variable after a dollar sign, and the position after the variable."""
        if self._text.startswith("$", position):
            return "$", position + 1
        braced = self._text.startswith("{", position)
        name = _NAME.match(self._text, position + braced)
        if name is None:
            raise self._malformed()
        position = name.end()
        value = self._value_of(name[0])
        if not braced:
            return self._plain(name[0], value, used), position
        operator = _OPERATOR.match(self._text, position)
        if operator is None:
            if not self._text.startswith("}", position):
                raise self._malformed()
            return self._plain(name[0], value, used), position + 1
        is_set = bool(value) if operator[0].startswith(":") else value is not None
        needs_word = is_set if operator[0].endswith("+") else not is_set
        word, end = self._word(operator.end(), depth, used and needs_word)
        if needs_word and used and operator[0].endswith("?"):
            raise VariableError(
                f"required variable {name[0]} is missing a value: {word or 'set it in the environment'}"
            )
        if operator[0].endswith("+"):
            return (word if is_set else ""), end + 1
        return ((value or "") if is_set else word), end + 1

    def _word(self, position: int, depth: int, used: bool) -> tuple[str, int]:
        """Return the text after an operator, and the position of the closing brace.

        If a dollar sign in the text starts no valid variable, as in a password hash, the text stays unchanged.
        """
        try:
            return self.read(position, depth + 1, used)
        except _Malformed:
            end = self._text.find("}", position)
            if end < 0:
                raise
            return self._text[position:end], end

    def _plain(self, name: str, value: str | None, used: bool) -> str:
        if value is None and used:
            self._on_missing(name)
        return value or ""

    def _malformed(self) -> _Malformed:
        return _Malformed(
            f"invalid interpolation format {self._text!r}: write a variable as ${{NAME}}, and a dollar sign as $$"
        )
