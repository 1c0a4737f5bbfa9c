"""Reads YAML like Docker's command, and keeps the place of each value for error messages."""

import math
import re
from collections.abc import Iterable
from decimal import Decimal
from typing import Any, NamedTuple

import yaml

from core.errors import InvalidArgument

MAX_VALUES = 50_000
"""The maximum number of values in a document, with all aliases expanded."""
MAX_DEPTH = 100
MAX_LENGTH = 4 << 20
"""The maximum length of a document, in characters. The total length of all values, with aliases expanded, has the same
limit."""

_LIBRARY: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
_MERGE = "<<"
_QUOTES = ("'", '"', "|", ">")
_TEXT_TAG = "tag:yaml.org,2002:str"
_NULLS = frozenset({"", "~", "null", "Null", "NULL"})
_BOOLEANS = {word: value for value in (True, False) for word in (f"{value}", f"{value}".lower(), f"{value}".upper())}
_INTEGER = re.compile(r"([-+]?)(?:0b([01]+)|0o?([0-7]+)|0x([0-9a-fA-F]+)|(0|[1-9][0-9]*))", re.ASCII)
_FLOAT = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?", re.ASCII)
_SPECIAL_FLOAT = re.compile(r"[-+]?\.(inf|Inf|INF)|\.(nan|NaN|NAN)")
_MAX_INTEGER = 2**64 - 1
_MAX_DIGITS = 400
_HINTS = {
    "did not find expected key": "; check the indentation of this line",
    "did not find expected '-' indicator": "; check the indentation of this line",
    "mapping values are not allowed in this context": "; check the indentation, and quote text with a colon",
    "found unexpected end of stream": "; a closing quote is missing",
    "found character that cannot start any token": "; quote text that begins with this character",
}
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


class Table(dict[str, Any]):
    """A mapping with the place of each key."""

    def __init__(self, place: Place, replaces: bool = False) -> None:
        super().__init__()
        self.place = place
        self.places: dict[str, Place] = {}
        self.replaces = replaces
        """Whether this value has the tag `!override`, and so replaces the value in earlier files."""

    def put(self, key: str, value: Any, place: Place | None = None) -> None:
        self[key] = value
        self.places[key] = place or self.place

    def place_of(self, key: str) -> Place:
        return self.places.get(key, self.place)


class Items(list[Any]):
    """A list with the place of each item."""

    def __init__(self, place: Place, replaces: bool = False) -> None:
        super().__init__()
        self.place = place
        self.places: list[Place] = []
        self.replaces = replaces

    def put(self, item: Any, place: Place | None = None) -> None:
        self.append(item)
        self.places.append(place or self.place)


class Reset:
    """The value of a key with the tag `!reset`. The tag removes the key, even if earlier files set the key."""

    def __bool__(self) -> bool:
        return False


def parse(text: str, file: str) -> Table:
    """Return the first document in `text`. Raises StackError."""
    top = Place(file, 1)
    if len(text) > MAX_LENGTH:
        raise StackError(top, "", f"the file is longer than {MAX_LENGTH >> 20} MiB")
    loader = _Loader(text)
    try:
        node = loader.get_node() if loader.check_node() else None
        document = None if node is None else _Builder(file).build(node, 0)
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        raise StackError(Place(file, mark.line + 1) if mark else top, "", _explained(error, text)) from None
    except yaml.reader.ReaderError as error:
        line = text.encode()[: error.position].count(b"\n") + 1
        raise StackError(Place(file, line), "", f"this is not YAML: {error.reason}") from None
    except RecursionError:
        raise StackError(top, "", f"the file is nested more than {MAX_DEPTH} levels deep") from None
    finally:
        loader.dispose()
    if not isinstance(document, Table):
        raise StackError(top, "", "this is not a compose file: it must begin with keys such as `services:`")
    return document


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
    digits = text.replace("_", "") if text[:1].isdigit() or text[:1] in "+-" else text
    if len(digits) > _MAX_DIGITS:
        return text
    if match := _INTEGER.fullmatch(digits):
        sign, binary, octal, hexadecimal, decimal = match.groups()
        base, number = next((b, n) for b, n in ((2, binary), (8, octal), (16, hexadecimal), (10, decimal)) if n)
        value = int(number, base)
        if value <= _MAX_INTEGER:
            return -value if sign == "-" else value
    if _FLOAT.fullmatch(digits):
        return float(digits)
    return float(text.replace(".", "", 1)) if _SPECIAL_FLOAT.fullmatch(text) else text


class _Loader(_LIBRARY):  # type: ignore[misc]
    """Gives an empty tag to YAML nodes that have no tag in the file."""

    def resolve(self, *_node: object) -> str:
        return ""


class _Builder:
    def __init__(self, file: str) -> None:
        self._file = file
        self._count = self._length = 0

    def build(self, node: Any, depth: int) -> Any:
        place = self._place(node)
        self._count += 1
        if self._count > MAX_VALUES:
            raise StackError(place, "", f"the file has more than {MAX_VALUES} values, repeated aliases included")
        if depth > MAX_DEPTH:
            raise StackError(place, "", f"the file is nested more than {MAX_DEPTH} levels deep")
        if node.tag == "!reset":
            return Reset()
        replaces = node.tag == "!override"
        if isinstance(node, yaml.ScalarNode):
            self._length += len(node.value)
            if self._length > MAX_LENGTH:
                raise StackError(
                    place, "", f"the values are longer than {MAX_LENGTH >> 20} MiB, repeated aliases included"
                )
            return self._scalar(node)
        if isinstance(node, yaml.SequenceNode):
            items = Items(place, replaces)
            for item in node.value:
                items.put(self.build(item, depth + 1), self._place(item))
            return items
        return self._table(node, Table(place, replaces), depth)

    def _table(self, node: Any, table: Table, depth: int) -> Table:
        merged: Iterable[Table] = ()
        lines: dict[str, Place] = {}
        for key_node, value_node in node.value:
            place = self._place(key_node)
            if not isinstance(key_node, yaml.ScalarNode):
                raise StackError(place, "", "a key must be text, not a list or a mapping")
            key = key_node.value
            if key in lines:
                raise StackError(place, "", f"the key {key!r} is already defined in line {lines[key].line}")
            lines[key] = place
            value = self.build(value_node, depth + 1)
            if key == _MERGE and key_node.style not in _QUOTES:
                merged = value if isinstance(value, Items) else [value]
                if not all(isinstance(item, Table) for item in merged):
                    raise StackError(place, "", "`<<` takes a mapping or a list of mappings, like `<<: *name`")
            else:
                table.put(key, value, place)
        for source in merged:
            for key in source:
                if key not in table:
                    table.put(key, source[key], source.places[key])
        return table

    def _scalar(self, node: Any) -> Any:
        if node.style in _QUOTES:
            return node.value
        return node.value if node.tag == _TEXT_TAG else resolved(node.value)

    def _place(self, node: Any) -> Place:
        return Place(self._file, node.start_mark.line + 1)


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
    problem = error.problem or error.context
    return f"this is not YAML: {problem}{_HINTS.get(problem or '', '')}"
