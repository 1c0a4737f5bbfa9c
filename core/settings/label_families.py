"""Reads families of labels, such as `pyswarm.cron` and `pyswarm.cron.timezone`.

A family's table is a dataclass with one `setting` for each label. Flags, compose keys and the reference follow from it.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import Field, field, fields
from difflib import get_close_matches
from typing import Any, ClassVar, NamedTuple, Protocol

from core.clock import SECOND
from core.errors import InvalidArgument, ServiceRefused
from core.units import parse_duration
from core.words import shortened
lazy from core.model import ServiceSpec


class InvalidLabel(InvalidArgument):
    """Has the label's name, so that a client can point to its line in a compose file."""

    def __init__(self, label: str, problem: str, example: str = "") -> None:
        """`example` is set if another label is missing."""
        self.label = label
        self.problem = f"{problem}: add a label such as {example}" if example else problem
        self.lack = problem if example else ""
        """The problem without the advice, if another label is missing."""
        super().__init__(f"label {shortened(label, 80)}: {self.problem}")

    def with_advice(self, advice: str) -> str:
        """Return the problem. If a setting is missing, `advice` replaces the advice to add a label."""
        return f"{self.lack}: {advice}" if self.lack else self.problem


class Setting(NamedTuple):
    label: str
    parse: Callable[[str], object]
    """Raises InvalidArgument."""
    form: str
    """The name of the value in a command's help, such as `duration`. It is empty for a switch."""
    help: str = ""
    default: str | None = None
    """As a user would write it."""
    values: str = ""
    """The accepted values, if the reference must say more than `form`."""
    key: str = ""
    """The key in a compose file, if it is not the name of the dataclass's field."""
    is_list: bool = False
    """Whether a compose file may give a list in place of a text with commas."""

    @property
    def flag(self) -> str:
        return self.label.removeprefix("pyswarm.").replace(".", "-").replace("_", "-")


def setting[T](label: str, parse: Callable[[str], T], form: str, help: str, **details: Any) -> T:
    """Return the field of a dataclass for a label. The arguments are those of `Setting`."""
    row = Setting(label, parse, form, help, **details)
    default: Any = None if row.default is None else parse(row.default)
    found: T = field(default=default, metadata={"setting": row})
    return found


class _Dataclass(Protocol):
    __dataclass_fields__: ClassVar[dict[str, Field[Any]]]


class Family[D: _Dataclass]:
    """The labels of one feature. They begin with `prefix`, and `table` is the dataclass with their values."""

    def __init__(
        self,
        name: str,
        prefix: str,
        table: type[D],
        missing: tuple[str, str] | None = None,
        examples: tuple[str, str] = ("", ""),
        removal: str = "",
    ) -> None:
        """If the first setting is required, `missing` has the problem and an example for `InvalidLabel`.

        `examples` show the flags and the value of the compose key. `removal` is the help of the flag `--no-NAME`.
        """
        self.name, self.key, self.prefix, self.removal = name, f"x-{name}", prefix, removal
        self.flag_example, self.key_example = examples
        self._table, self._missing = table, missing
        self._fields: dict[str, Setting] = {item.name: item.metadata["setting"] for item in fields(table)}
        self._names = {row.label: name for name, row in self._fields.items()}
        self.settings = {row.key or name: row for name, row in self._fields.items()}
        """By their keys in compose files."""
        self.first_key, self.first_label = next(iter(self.settings)), next(iter(self._names))

    def labels_in(self, labels: Mapping[str, str]) -> dict[str, str]:
        """Return those of `labels` that belong to this family, including unknown ones."""
        return {label: text for label, text in labels.items() if label.lower().startswith(self.prefix)}

    def read(self, labels: Mapping[str, str]) -> D | None:
        """Return the settings, or None if there is no label of this family. Raise InvalidArgument for wrong labels."""
        values = {label: self.parse(label, text) for label, text in self.labels_in(labels).items()}
        if values and self._missing and self.first_label not in values:
            raise self._error(next(iter(values)), *self._missing)
        return self._table(**{self._names[label]: value for label, value in values.items()}) if values else None

    def valid(self, labels: Mapping[str, str]) -> D | None:
        """Return the settings, or None if they are absent or wrong. A stored label can be wrong."""
        if not self._names.keys().isdisjoint(labels):
            with suppress(InvalidArgument):
                return self.read(labels)
        return None

    def checked(self, spec: ServiceSpec) -> D | None:
        """Return the settings of a requested spec, if it has any. Raise ServiceRefused for wrong labels."""
        try:
            return self.read(spec.labels)
        except InvalidArgument as error:
            raise ServiceRefused(spec.name, error.message) from None

    def parse(self, label: str, text: str) -> Any:
        """Return the value of one label. Raise InvalidArgument if the label is unknown, or its text is wrong."""
        if label not in self._names:
            raise self._unknown(label)
        try:
            return self._fields[self._names[label]].parse(text.strip())
        except InvalidArgument as error:
            raise self._error(label, error.message) from None

    def checked_text(self, label: str, text: str) -> str:
        """Return `text`. Raise InvalidArgument like `parse`."""
        self.parse(label, text)
        return text

    def _unknown(self, label: str) -> InvalidArgument:
        start = len(self.prefix)  # with their common prefix, all labels would be similar
        similar = get_close_matches(label.lower()[start:], [known[start:] for known in self._names], 1)
        advice = f"did you mean {self.prefix}{similar[0]}?" if similar else f"use {', '.join(self._names)}"
        return InvalidLabel(label, f"it is unknown; {advice}")

    def _error(self, label: str, problem: str, example: str = "") -> InvalidArgument:
        return InvalidLabel(label, problem, example)


AnyFamily = Family[Any]


def invalid(what: str, text: str, advice: str) -> InvalidArgument:
    return InvalidArgument(f"invalid {what} {quoted(text)}: {advice}")


def quoted(text: str) -> str:
    return repr(shortened(text, 80))


def duration(advice: str, text: str, what: str = "duration", least: int = SECOND, most: int = 2**63) -> int:
    """Return the nanoseconds of a duration. Raise InvalidArgument with `advice` if it is wrong."""
    with suppress(InvalidArgument):
        if least <= (nanoseconds := parse_duration(text)) <= most:
            return nanoseconds
    raise invalid(what, text, advice)


def boolean(text: str, what: str = "value") -> bool:
    if text.lower() not in ("true", "false"):
        raise invalid(what, text, "use true or false")
    return text.lower() == "true"


def label_text(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)
