"""--format: Go templates with Docker's functions, applied to the API's JSON."""

import json
import re
from collections.abc import Mapping
from urllib.parse import quote_plus

from core.gotemplate import BUILTINS, Functions, NoValue, Printed, TemplateError, Value, field, show
from core.gotemplate import Template as GoTemplate
from core.text import escape_layout, one_line, printable
from core.units import format_duration
from pyswarm.client.formatting import go_time

_TERMINAL_CONTROL = re.compile(r"[\x7f-\x9f]")
"""Control characters that `json.dumps` does not escape."""
_HTML = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&#34;", "'": "&#39;"})

__all__ = [
    "Duration",
    "Moment",
    "NilMap",
    "NoValue",
    "Printed",
    "Row",
    "Template",
    "TemplateError",
    "Value",
    "dump_json",
    "row_field",
    "show",
    "to_json",
]


class Duration(Printed, int):
    """Nanoseconds, printed as `10s`."""

    def printed(self) -> str:
        return format_duration(self)


class Moment(Printed, str):
    """A time of the API, printed as `2026-11-21 07:06:20 +0000 UTC`."""

    def printed(self) -> str:
        return go_time(self)


class _Cell(Printed, str):
    """A text in a listing. It cannot start a row or a column, but its JSON is exact."""

    def printed(self) -> str:
        return one_line(self).replace("\t", "\\t")


class NilMap(dict[str, Value]):
    """A map that the API sends as null. As in Go, it prints like an empty map, and its JSON is null."""


class Row(dict[str, Value]):
    """A row of a listing. `to_json` escapes HTML characters in a row, as Docker does in its listings."""

    labels: Mapping[str, str] | None = None
    """Labels for templates such as `{{.Label "zone"}}`; None if the listing has no such field."""


def row_field(parent: str, value: Mapping[str, Value], name: str) -> Value:
    """Look up a template's field in a row. Raises TemplateError if the row does not have it."""
    if name == "Label" and isinstance(value, Row) and (labels := value.labels) is not None:
        return lambda key: _Cell(labels.get(key, ""))
    found = field(parent, value, name)
    return _Cell(found) if type(found) is str else found


class Template(GoTemplate):
    """The template of --format. Raises TemplateError if the template is malformed.

    Control characters in values are escaped, unless `exact` is set for output that another program reads.
    """

    def __init__(self, text: str, exact: bool = False) -> None:
        super().__init__(text, FUNCTIONS, str if exact else printable)
        self._headings = GoTemplate(text, _ON_HEADINGS)

    def heading(self, names: Mapping[str, str]) -> str:
        """Return the table's heading: the template with column names instead of values."""
        return self._headings.render(names, _heading)


def _heading(parent: str, value: Mapping[str, Value], name: str) -> Value:
    """Return the heading of a field. As with Docker, `.Label "com.example.disk-type"` has the heading `disk type`."""
    if name == "Label":
        return lambda key: key.rpartition(".")[2].replace("-", " ").replace("_", " ")
    return value.get(name, NoValue())


def to_json(value: Value) -> str:
    """Return compact JSON, as Go encodes it."""
    if isinstance(value, NoValue | NilMap):
        return "null"
    if not isinstance(value, Row):
        return dump_json(value, separators=(",", ":"))
    text = dump_json(value, separators=(",", ":"), sort_keys=True)
    return text.replace("&", "\\u0026").replace("<", "\\u003c").replace(">", "\\u003e")


def dump_json(
    value: Value, indent: int | None = None, separators: tuple[str, str] | None = None, sort_keys: bool = False
) -> str:
    """Return JSON with non-ASCII letters unescaped and control characters escaped."""
    text = json.dumps(value, ensure_ascii=False, indent=indent, separators=separators, sort_keys=sort_keys)
    return escape_layout(_TERMINAL_CONTROL.sub(lambda match: f"\\u{ord(match[0]):04x}", text))


def _join(items: Value, separator: str) -> str:
    return separator.join(map(show, items.values() if isinstance(items, dict) else items or ()))


def _pad(text: str, before: int, after: int) -> str:
    return " " * before + text + " " * after if text else text


def _title(text: str) -> str:
    return re.sub(r"\b\w", lambda match: match[0].upper(), text)


FUNCTIONS: Functions = {
    **BUILTINS,
    "json": to_json,
    "join": _join,
    "split": lambda text, separator: text.split(separator),
    "lower": lambda text: text.lower(),
    "upper": lambda text: text.upper(),
    "title": _title,
    "pad": _pad,
    "truncate": lambda text, length: text[:length],
    "html": lambda *values: "".join(map(show, values)).translate(_HTML),
    "urlquery": lambda *values: quote_plus("".join(map(show, values))),
}

_ON_HEADINGS: Functions = {
    **FUNCTIONS,
    **dict.fromkeys(("json", "split", "join", "title", "lower", "upper", "truncate"), lambda name, *rest: name),
}
"""The functions for headings. Functions that change a value, such as `upper`, return a heading unchanged."""
