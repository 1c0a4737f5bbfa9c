"""Replaces variables such as `${TAG:-latest}` in the values of a compose file.

    $NAME, ${NAME}        the value; empty if the variable is not set
    ${NAME:-text}         `text` if the variable is not set or empty
    ${NAME:?text}         an error with `text` if the variable is not set or empty
    ${NAME:+text}         `text` if the variable is set and not empty
    $$                    a dollar sign

The colon may be left out. An empty variable then counts as set. Any other dollar sign is ordinary text.
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from pyswarm.client.compose.document import MAX_LENGTH, Items, Place, StackError, Table, resolved
from pyswarm.client.compose.readings import Difference, Readings

_NAME = re.compile(r"[_a-zA-Z][_a-zA-Z0-9]*", re.ASCII)
_OPERATOR = re.compile(r":?[-?+]")
_TEXT = re.compile(r"[^$}]+")
_BRACE = re.compile(r"\{.?|[}\n]")
"""Compose skips the character after an opening brace."""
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
PROJECT_NAME = "COMPOSE_PROJECT_NAME"
_NO_PROJECT_NAME = Difference(f"does not set {PROJECT_NAME}", "sets it to the project's name")
_DEFAULTS = Difference(
    "ends a default value at the first `}`, and keeps it unchanged if it has a single `$`",
    "pairs its braces, and replaces its variables",
)


_WHERE_TO_SET = "set it in the environment or in .env; if the stack has stored variables, use `pyswarm env set`"


class Use(NamedTuple):
    """A variable at the key `path` of a compose file."""

    place: Place
    path: str
    name: str
    value: str
    """If the variable is not set, the whole text that results without it."""


class VariableError(Exception):
    """Text with variables that cannot be replaced."""


class MalformedVariable(VariableError):
    """Text that cannot be read as a variable."""

    def __init__(self) -> None:
        super().__init__("invalid interpolation format: write a variable as ${NAME}, and a dollar sign as $$")


class Interpolation:
    """Replaces the variables in a file. `missing` collects variables that are not set and have no default."""

    def __init__(self, variables: Mapping[str, str], readings: Readings, project_name: str = "") -> None:
        self._readings = readings
        self._docker = Substitution(variables, like_docker=True)
        self._compose = Substitution({PROJECT_NAME: project_name, **variables} if project_name else variables)
        self.missing: list[Use] = []
        self.empty: list[Use] = []
        """Like `missing`, and also the variables that are set to an empty text."""
        self.found: list[Use] = []

    def apply(self, value: Any, place: Place, path: str = "") -> Any:
        """Return a copy of `value` with its variables replaced. Keys stay unchanged. Raises StackError."""
        if isinstance(value, str) and "$" in value:
            try:
                text = self._text(value, place, path)
            except VariableError as error:
                raise StackError(place, path, str(error)) from None
            # Empty text stays text, so that a missing variable causes an error. `resolved` would turn empty text into
            # null, and the key's default would be used.
            return resolved(text) if text and _TYPED.search(path) else text
        if isinstance(value, Table):
            table = Table(value.place)
            for key, item in value.items():
                table.put(
                    key, self.apply(item, value.place_of(key), f"{path}.{key}" if path else key), value.places[key]
                )
            return table
        if isinstance(value, Items):
            items = Items(value.place)
            for number, (item, at) in enumerate(zip(value, value.places, strict=True)):
                items.put(self.apply(item, at, f"{path}[{number}]"), at)
            return items
        return value

    def _text(self, text: str, place: Place, path: str) -> str:
        """Return the text in the file's reading. If it is malformed there, use the other reading."""
        own, other = (self._docker, self._compose) if self._readings.like_docker else (self._compose, self._docker)
        try:
            result = own.apply(text)
        except MalformedVariable:
            own, result = other, other.apply(text)
        else:
            with suppress(VariableError):
                if other.apply(text) != result:
                    self._readings.warn(place, path, _NO_PROJECT_NAME if PROJECT_NAME in text else _DEFAULTS)
        self.missing += (Use(place, path, name, result) for name in own.missing)
        self.empty += (Use(place, path, name, result) for name in own.empty)
        self.found += (Use(place, path, name, value) for name, value in own.found.items())
        return result


class Substitution:
    """Replaces variables in texts. The limits apply to all texts together."""

    def __init__(self, variables: Mapping[str, str], like_docker: bool = False) -> None:
        self._variables = variables
        self._like_docker = like_docker
        self._count = self._length = 0
        self.missing: list[str] = []
        """The variables in the last text that are not set and have no default."""
        self.empty: list[str] = []
        """The variables in the last text that are empty or not set, and have no default."""
        self.found: dict[str, str] = {}
        """The variables in the last text that are set."""

    def apply(self, text: str) -> str:
        """Raises VariableError."""
        self.missing = []
        self.empty = []
        self.found = {}
        return self._read(text, 0, 0, used=True, in_braces=False)[0]

    def _read(self, text: str, position: int, depth: int, used: bool, in_braces: bool) -> tuple[str, int]:
        """Replace variables from `position` on. Return the result and the position of its end.

        `in_braces` ends the text at a closing brace. If `used` is false, the caller does not use the result, so
        variables may be missing.
        """
        if depth > _MAX_NESTING:
            raise VariableError(f"variables are nested more than {_MAX_NESTING} levels deep")
        parts: list[str] = []
        while position < len(text):
            character = text[position]
            if character == "}" and in_braces:
                return "".join(parts), position
            if character == "$":
                part, position = self._variable(text, position + 1, depth, used)
            else:
                match = _TEXT.match(text, position)
                part = match[0] if match else character
                position += len(part)
            parts.append(part)
        if in_braces:
            raise MalformedVariable
        return "".join(parts), position

    def _variable(self, text: str, start: int, depth: int, used: bool) -> tuple[str, int]:
        """Return the value of the variable after a dollar sign, and the position after the variable."""
        if text.startswith("$", start):
            return "$", start + 1
        braced = text.startswith("{", start)
        name = _NAME.match(text, start + braced)
        if name is None:
            if braced or self._like_docker:
                raise MalformedVariable
            return "$", start
        position = name.end()
        value = self._value(name[0])
        operator = _OPERATOR.match(text, position) if braced else None
        if operator is None:
            if braced and not text.startswith("}", position):
                raise MalformedVariable
            if value is None and used:
                self.missing.append(name[0])
            if not value and used:
                self.empty.append(name[0])
            return value or "", position + braced
        needs_word = _needs_word(operator[0], value)
        if self._like_docker:
            word, end = self._word(text, operator.end(), depth, used and needs_word)
        else:
            end = _closing_brace(text, start)
            word = self._read(text[operator.end() : end], 0, depth + 1, True, False)[0] if needs_word else ""
        if needs_word and used and operator[0].endswith("?"):
            raise VariableError(f"required variable {name[0]} is missing a value: {word or _WHERE_TO_SET}")
        if needs_word:
            return word, end + 1
        return value or "", end + 1

    def _word(self, text: str, position: int, depth: int, used: bool) -> tuple[str, int]:
        """Return the text after an operator, and the position of the closing brace.

        If a dollar sign in the text starts no valid variable, as in a password hash, the text stays unchanged.
        """
        try:
            return self._read(text, position, depth + 1, used, in_braces=True)
        except MalformedVariable:
            end = text.find("}", position)
            if end < 0:
                raise
            return text[position:end], end

    def _value(self, name: str) -> str | None:
        """Return the variable's value. Raises VariableError if the variables exceed a limit."""
        value = self._variables.get(name)
        if value is not None:
            self.found[name] = value
        self._count += 1
        self._length += len(value or "")
        if self._count > MAX_VARIABLES:
            raise VariableError(f"the file has more than {MAX_VARIABLES} variables, or a closing brace is missing")
        if self._length > MAX_LENGTH:
            raise VariableError(f"the values of the file's variables are longer than {MAX_LENGTH >> 20} MiB in total")
        return value


def _needs_word(operator: str, value: str | None) -> bool:
    """Return whether the word after an operator such as `:-` applies. With a colon, an empty value counts as unset."""
    is_set = bool(value) if operator.startswith(":") else value is not None
    if operator.endswith("+"):
        return is_set
    return not is_set


def _closing_brace(text: str, opening: int) -> int:
    """Return the position of the matching brace, or else of the last closing brace in the line."""
    depth, last = 0, -1
    for brace in _BRACE.finditer(text, opening):
        if brace[0] == "\n":
            break
        depth += -1 if brace[0] == "}" else 1
        last = brace.end() - 1 if brace[0].endswith("}") else last
        if not depth:
            break
    if last < 0:
        raise MalformedVariable
    return last
