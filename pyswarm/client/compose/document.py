"""Reads YAML like Compose and Docker's command, and keeps the place of each value for error messages."""

import base64
import math
import re
from collections.abc import Iterable, Sequence
from decimal import Decimal
from typing import Any, NamedTuple

import yaml

from core.errors import InvalidArgument
from pyswarm.client.compose.yaml_events import events_of

MAX_VALUES = 1_000_000
"""The maximum number of values in a document, with all aliases expanded."""
MAX_DEPTH = 100
MAX_LENGTH = 16 << 20
"""The maximum length of a document, in characters. The total length of all values, with aliases expanded, has the same
limit."""

_MAX_EVENTS = 3 * MAX_VALUES
_MERGE = "<<"
_HEADERS = ["x-routes", "headers"]
"""The values below these keys stay text, so that `1.10` is not sent as `1.1`."""
_STANDARD_TAG = "tag:yaml.org,2002:"
_TYPED_TAGS = tuple(f"{_STANDARD_TAG}{name}" for name in ("bool", "float", "int", "null"))
_RESET, _OVERRIDE = "!reset", "!override"
_REMOVED = object()
_NULLS = frozenset({"", "~", "null", "Null", "NULL"})
_BOOLEANS = {word: value for value in (True, False) for word in (f"{value}", f"{value}".lower(), f"{value}".upper())}
_INTEGER = re.compile(r"([-+]?)(?:0[bB]([01]+)|0[oO]?([0-7]+)|0[xX]([0-9a-fA-F]+)|(0|[1-9][0-9]*))", re.ASCII)
_FLOAT = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?", re.ASCII)
_SPECIAL_FLOAT = re.compile(r"[-+]?\.(inf|Inf|INF)|\.(nan|NaN|NAN)")
_MAX_INTEGER = 2**64 - 1
_MAX_DIGITS = 400
_HINTS = {
    "did not find expected key": "; check the indentation of this line",
    "did not find expected '-' indicator": "; check the indentation of this line",
    "mapping values are not allowed in this context": "; check the indentation, and quote text with a colon",
    "did not find expected alphabetic or numeric character": "; quote text that begins with * or &",
    "found unexpected end of stream": "; a closing quote is missing",
    "found character that cannot start any token": "; quote text that begins with this character",
}
_NO_BREAK_SPACE = re.compile(r"^ *(?:-|[\w.-]+:)?\xa0", re.MULTILINE)
"""One at a place where YAML needs a space: in the indentation, or after a dash or key."""
NOT_COMPOSE = "this is not a compose file: it must begin with keys such as `services:`"
_FIRST_EXPONENT = 6
"""From this power of ten, Go prints numbers with an exponent."""


class Place(NamedTuple):
    file: str
    line: int
    """Counted from 1."""

    def __str__(self) -> str:
        return f"{self.file}:{self.line}"


class StackError(InvalidArgument):
    """`key` is the path of the wrong value, like `services.web.ports`. It is empty if the path is not known."""

    def __init__(self, place: Place | None, key: str, message: str) -> None:
        super().__init__(": ".join(filter(None, (place and str(place), key, message))))
        self.place, self.key, self.reason = place, key, message


class KeyWarning(str):
    """The text of a warning about the key at `path`, with its parts. `path` is empty if it is not known."""

    place: Place
    path: str
    text: str

    def __new__(cls, place: Place, path: str, text: str) -> KeyWarning:
        self = super().__new__(cls, ": ".join(filter(None, (str(place), path, text))))
        self.place, self.path, self.text = place, path, text
        return self


class Table(dict[str, Any]):
    """A mapping with the place of each key."""

    def __init__(self, place: Place, **values: Any) -> None:
        super().__init__(values)
        self.place = place
        self.places = dict.fromkeys(values, place)

    def put(self, key: str, value: Any, place: Place | None = None) -> None:
        self[key] = value
        self.places[key] = place or self.place

    def place_of(self, key: str) -> Place:
        return self.places.get(key, self.place)

    def without(self, *keys: str) -> Table:
        """Return a shallow copy that lacks `keys`."""
        result = Table(self.place)
        for key, value in self.items():
            if key not in keys:
                result.put(key, value, self.places[key])
        return result


class Items(list[Any]):
    """A list with the place of each item."""

    def __init__(self, place: Place, items: Iterable[Any] = ()) -> None:
        super().__init__(items)
        self.place = place
        self.places = [place] * len(self)

    def put(self, item: Any, place: Place | None = None) -> None:
        self.append(item)
        self.places.append(place or self.place)


KeyPath = tuple[str, ...]


class Document(NamedTuple):
    content: Table
    """Without the values that have the tag `!reset`."""
    cleared: Sequence[KeyPath]
    """The keys with the tag `!reset` or `!override`. Their values in earlier files do not count."""


def parse(text: str, file: str) -> list[Document]:
    """Return the documents in `text` that are not empty, or else one without content. Raises StackError."""
    top = Place(file, 1)
    if len(text) > MAX_LENGTH:
        raise StackError(top, "", f"the file is longer than {MAX_LENGTH >> 20} MiB")
    try:
        documents = _Builder(file, events_of(text, _MAX_EVENTS, MAX_DEPTH)).documents()
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        raise StackError(Place(file, mark.line + 1) if mark else top, "", _explained(error, text)) from None
    except yaml.reader.ReaderError as error:
        line = text.encode()[: error.position].count(b"\n") + 1
        raise StackError(Place(file, line), "", f"this is not YAML: {error.reason}") from None
    return documents or [Document(Table(top), ())]


def text_of(value: Any) -> str:
    """Convert a scalar to text like Docker's command. For example, 1.10 becomes `1.1`."""
    if value is None:
        return ""
    if isinstance(value, bool):
        return str(value).lower()
    return _float_text(value) if isinstance(value, float) else str(value)


def resolved(text: str) -> Any:
    """Convert an unquoted scalar by the rules of YAML 1.2. For example, `yes`, `22:22` and dates stay text."""
    if text in _NULLS:
        return None
    if text in _BOOLEANS:
        return _BOOLEANS[text]
    digits = text.replace("_", "") if text[:1].isdigit() or text[:1] in "+-." else text
    if len(digits) > _MAX_DIGITS:
        return text
    integer = _integer(digits)
    if integer is not None:
        return integer
    if _FLOAT.fullmatch(digits) and math.isfinite(float(digits)):
        return float(digits)
    if _SPECIAL_FLOAT.fullmatch(text):
        return float(text.replace(".", "", 1))
    return text


def _integer(digits: str) -> int | None:
    """Return the integer, or None if the text is no integer or is out of range."""
    match = _INTEGER.fullmatch(digits)
    if match is None:
        return None
    sign, binary, octal, hexadecimal, decimal = match.groups()
    if binary:
        value = int(binary, 2)
    elif octal:
        value = int(octal, 8)
    elif hexadecimal:
        value = int(hexadecimal, 16)
    else:
        value = int(decimal)
    if sign == "-":
        value = -value
    lowest = -(_MAX_INTEGER // 2 + 1)
    return value if lowest <= value <= _MAX_INTEGER else None


class _Builder:
    """Builds values from events. An alias repeats the events of its anchor."""

    def __init__(self, file: str, events: Sequence[Any]) -> None:
        self._file = file
        self._events = events
        self._position = self._count = self._length = 0
        self._cleared: list[KeyPath] = []
        self._keys: list[str] = []
        """The keys that lead to the next value, also through lists."""
        self._anchor_of: dict[int, int] = {}
        """For the position of each alias, the position of the last anchor with its name."""
        anchors: dict[str, int] = {}
        for position, event in enumerate(events):
            if isinstance(event, yaml.AliasEvent):
                if event.anchor not in anchors:
                    raise StackError(self._place(event), "", "this is not YAML: found undefined alias")
                self._anchor_of[position] = anchors[event.anchor]
            elif getattr(event, "anchor", None):
                anchors[event.anchor] = position

    def documents(self) -> list[Document]:
        found = []
        while not isinstance(event := self._next(), yaml.StreamEndEvent):
            if isinstance(event, yaml.DocumentStartEvent):
                self._cleared = []
                content = self._value((), 0)
                if isinstance(content, Table):
                    found.append(Document(content, self._cleared))
                elif content is not None:
                    raise StackError(self._place(event), "", NOT_COMPOSE)
        return found

    def _peek(self) -> Any:
        if self._position == len(self._events):
            self._too_many(self._events[-1])
        return self._events[self._position]

    def _next(self) -> Any:
        event = self._peek()
        self._position += 1
        return event

    def _too_many(self, event: Any) -> None:
        raise StackError(
            self._place(event), "", f"the file has more than {MAX_VALUES} values, repeated aliases included"
        )

    def _value(self, path: KeyPath | None, depth: int) -> Any:
        """Return the next value, or _REMOVED. `path` is None inside a list."""
        event = self._next()
        if isinstance(event, yaml.AliasEvent):
            after, self._position = self._position, self._anchor_of[self._position - 1]
            value = self._value(path, depth)
            self._position = after
            return value
        place = self._place(event)
        self._count += 1
        if self._count > MAX_VALUES:
            self._too_many(event)
        if depth > MAX_DEPTH:
            raise StackError(place, "", f"the file is nested more than {MAX_DEPTH} levels deep")
        if path and event.tag in (_RESET, _OVERRIDE):
            self._cleared.append(path)
        if isinstance(event, yaml.ScalarEvent):
            value = self._scalar(event)
        elif isinstance(event, yaml.SequenceStartEvent):
            value = self._items(place, depth)
        else:
            value = self._table(place, path, depth)
        return _REMOVED if event.tag == _RESET else value

    def _items(self, place: Place, depth: int) -> Items:
        items = Items(place)
        while not isinstance(event := self._peek(), yaml.SequenceEndEvent):
            if (item := self._value(None, depth + 1)) is not _REMOVED:
                items.put(item, self._place(event))
        self._next()
        return items

    def _table(self, start: Place, path: KeyPath | None, depth: int) -> Table:
        table = Table(start)
        merged: Iterable[Table] = ()
        lines: dict[str, Place] = {}
        while not isinstance(event := self._next(), yaml.MappingEndEvent):
            place = self._place(event)
            event = self._events[self._anchor_of.get(self._position - 1, self._position - 1)]
            if not isinstance(event, yaml.ScalarEvent):
                raise StackError(place, "", "a key must be text, not a list or a mapping")
            key = event.value
            if key in lines:
                raise StackError(place, "", f"the key {key!r} is already defined in line {lines[key].line}")
            lines[key] = place
            if key == _MERGE and not event.style:
                value = self._value(path, depth + 1)
                merged = value if isinstance(value, Items) else [value]
                if not all(isinstance(item, Table) for item in merged):
                    raise StackError(place, "", "`<<` takes a mapping or a list of mappings, like `<<: *name`")
            elif (value := self._value_of(key, path, depth)) is not _REMOVED:
                table.put(key, value, place)
        for source in merged:
            for key in source:
                if key not in table and key not in lines:
                    table.put(key, source[key], source.places[key])
        return table

    def _value_of(self, key: str, path: KeyPath | None, depth: int) -> Any:
        """Return the next value, which has this key in the mapping at `path`."""
        self._keys.append(key)
        value = self._value(None if path is None else (*path, key), depth + 1)
        self._keys.pop()
        return value

    def _scalar(self, event: Any) -> Any:
        place = self._place(event)
        self._length += len(event.value)
        if self._length > MAX_LENGTH:
            raise StackError(place, "", f"the values are longer than {MAX_LENGTH >> 20} MiB, repeated aliases included")
        if event.tag == f"{_STANDARD_TAG}binary":
            try:
                return base64.b64decode(event.value).decode()
            except ValueError:
                raise StackError(place, "", "the value with the tag `!!binary` must be UTF-8 text in base64") from None
        if self._keys[-3:-1] == _HEADERS and event.value not in _NULLS:
            return event.value
        is_plain = not event.style and (event.tag is None or event.tag == _OVERRIDE)
        return resolved(event.value) if is_plain or event.tag in _TYPED_TAGS else event.value

    def _place(self, event: Any) -> Place:
        return Place(self._file, event.start_mark.line + 1)


def _float_text(value: float) -> str:
    """Return the text that Go prints for a number, for example `1.5` or `1.2345675e+06`."""
    if not math.isfinite(value):
        return {"inf": "+Inf", "-inf": "-Inf"}.get(str(value), "NaN")
    sign, numbers, shift = Decimal(repr(value)).as_tuple()
    digits = "".join(map(str, numbers)).rstrip("0") or "0"
    exponent = len(numbers) + int(shift) - 1 if value else 0
    if -4 <= exponent < _FIRST_EXPONENT:
        return f"{value:.{max(len(digits) - 1 - exponent, 0)}f}"
    fraction = f".{digits[1:]}" if len(digits) > 1 else ""
    return f"{'-' if sign else ''}{digits[0]}{fraction}e{exponent:+03d}"


def _explained(error: yaml.MarkedYAMLError, text: str) -> str:
    mark = error.problem_mark or error.context_mark
    line = text.split("\n")[mark.line] if mark and mark.line < text.count("\n") + 1 else ""
    if "\t" in line[: len(line) - len(line.lstrip())] or "\\t" in (error.problem or ""):
        return "the line is indented with a tab: use spaces"
    if found := _NO_BREAK_SPACE.search(text):
        number = text.count("\n", 0, found.start()) + 1
        return f"line {number} has a no-break space, as in text from a web page: replace it by a space"
    problem = error.problem or error.context
    return f"this is not YAML: {problem}{_HINTS.get(problem or '', '')}"
