"""Reads typed values from a mapping in a compose file."""

import re
from collections.abc import Callable, Iterator
from typing import NoReturn

from core.errors import InvalidArgument
from core.host_addresses import parse_host_address
from core.units import parse_cpus, parse_duration, parse_size
from pyswarm.client.compose.document import Items, KeyWarning, StackError, Table, text_of

_TRUE, _FALSE = ("y", "yes", "true", "on"), ("n", "no", "false", "off")


class Section:
    """A mapping in a compose file. `path` is its place, such as `services.web`.

    Numbers and booleans may be written as text, because the values of variables are text. For a missing key, the
    methods return None or an empty value. They raise StackError for a value of a wrong form.
    """

    def __init__(self, table: Table, path: str) -> None:
        self.table = table
        self.path = path

    def __contains__(self, key: str) -> bool:
        return key in self.table

    def text(self, key: str) -> str:
        return text_of(self.table.get(key))

    def flag(self, key: str) -> bool | None:
        value = self.table.get(key)
        if value is None or isinstance(value, bool):
            return value
        word = text_of(value).lower()
        if word not in (*_TRUE, *_FALSE):
            self.fail(key, f"must be true or false, not {text_of(value)!r}")
        return word in _TRUE

    def whole(self, key: str) -> int | None:
        return self._convert(key, _whole)

    def file_mode(self, key: str) -> int | None:
        """Return the permissions of a file. Text such as `0440` is octal."""
        value = self.table.get(key)
        return self._convert(key, _octal) if isinstance(value, str) else self.whole(key)

    def number(self, key: str) -> float | None:
        return self._convert(key, _number)

    def duration(self, key: str) -> int | None:
        """Return nanoseconds."""
        return self._convert(key, _duration)

    def size(self, key: str) -> int | None:
        """Return bytes."""
        return self._convert(key, parse_size)

    def cpus(self, key: str) -> int | None:
        """Return nano-CPUs."""
        return self._convert(key, parse_cpus)

    def host_address(self, key: str) -> str:
        return self._convert(key, parse_host_address) or ""

    def texts(self, key: str) -> list[str]:
        return [text_of(item) for item in self.table.get(key) or ()]

    def mapping(self, key: str) -> dict[str, str]:
        return {name: text_of(value) for name, value in (self.table.get(key) or {}).items()}

    def section(self, key: str) -> Section:
        """Return the mapping at `key`; empty if it is missing."""
        value = self.table.get(key)
        return Section(value if isinstance(value, Table) else Table(self.table.place_of(key)), f"{self.path}.{key}")

    def sections(self, key: str) -> Iterator[Section]:
        """Yield the mappings in a list."""
        value = self.table.get(key)
        for number, item in enumerate(value if isinstance(value, Items) else ()):
            yield Section(item, f"{self.path}.{key}[{number}]")

    def warning(self, key: str, message: str) -> str:
        """Return the message with the place and path of `key`, like an error."""
        return KeyWarning(self.table.place_of(key), f"{self.path}.{key}" if key else self.path, message)

    def fail(self, key: str, message: str) -> NoReturn:
        """Raise StackError for the value of `key`."""
        raise StackError(self.table.place_of(key), f"{self.path}.{key}" if key else self.path, message)

    def _convert[T](self, key: str, convert: Callable[[str], T]) -> T | None:
        if self.table.get(key) is None:
            return None
        try:
            return convert(text_of(self.table[key]))
        except InvalidArgument as error:
            self.fail(key, error.message)


def _duration(text: str) -> int:
    """Return nanoseconds. Unlike Docker's commands, Compose also accepts weeks and days."""
    weeks, days, rest = re.split(r"^(?:([0-9]{1,9})w)?(?:([0-9]{1,9})d)?", text, maxsplit=1)[1:]
    return parse_duration(f"{(int(weeks or 0) * 7 + int(days or 0)) * 24}h{rest}" if weeks or days else text)


def _whole(text: str) -> int:
    try:
        return int(text, 0) if text.startswith("0x") else int(text)
    except ValueError:
        raise InvalidArgument(f"must be a whole number, not {text!r}") from None


def _octal(text: str) -> int:
    try:
        return int(text, 8)
    except ValueError:
        raise InvalidArgument(f"must be an octal number such as 0440, not {text!r}") from None


def _number(text: str) -> float:
    try:
        return float(text)
    except ValueError:
        raise InvalidArgument(f"must be a number, not {text!r}") from None
