"""Splits YAML into events. PyYAML's parsers refuse a few things that Compose accepts."""

import re
from itertools import islice
from typing import Any

import yaml

_FAST: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
_ANCHOR = re.compile(r"(?:(?![,:\[\]{}])[!-~])+")  # a range of all Unicode would take milliseconds to compile
_END_OF_WORD = "\0 \t\r\n\x85\u2028\u2029"


def events_of(text: str, max_events: int, max_depth: int) -> list[Any]:
    """Return the events, or those until a limit is exceeded. Raises the errors of PyYAML."""
    try:
        return _events(_FAST, text, max_events, max_depth)
    except yaml.MarkedYAMLError as first:
        try:
            return _events(_Tolerant, text, max_events, max_depth)
        except (yaml.YAMLError, ValueError, OverflowError) as second:  # The last two come from escapes like \U99999999.
            raise max(first, second, key=_line) from None


def _events(loader: Any, text: str, max_events: int, max_depth: int) -> list[Any]:
    events, depth = [], 0
    for event in islice(yaml.parse(text, loader), max_events):
        events.append(event)
        if depth > max_depth and isinstance(event, yaml.NodeEvent):  # The parsers need quadratic time for the depth.
            break
        depth += isinstance(event, yaml.CollectionStartEvent) - isinstance(event, yaml.CollectionEndEvent)
    return events


def _line(error: Exception) -> int:
    mark = getattr(error, "problem_mark", None)
    return mark.line if mark else -1


class _Tolerant(yaml.SafeLoader):
    """Also accepts anchors such as `&a.b`, `{a:, b: 1}` and `[--listen, :80]`. It is ten times slower."""

    def scan_anchor(self, kind: Any) -> Any:
        start = self.get_mark()
        name = _ANCHOR.match(self.buffer, self.pointer + 1)
        if name is None:
            return super().scan_anchor(kind)  # type: ignore[no-untyped-call]
        self.forward(1 + len(name[0]))
        return kind(name[0], start, self.get_mark())

    def scan_flow_scalar(self, style: Any) -> Any:
        token = super().scan_flow_scalar(style)
        token.value.encode()  # Raises UnicodeEncodeError for an escape such as \ud800, which is no character.
        return token

    def check_value(self) -> bool:
        return super().check_value() and not self._begins_word()

    def check_plain(self) -> bool:
        return super().check_plain() or self._begins_word()

    def _begins_word(self) -> bool:
        """Return whether the next character is a colon at the beginning of a value in brackets."""
        colon, following = self.buffer[self.pointer : self.pointer + 2]
        after_key = self.flow_level in self.possible_simple_keys
        return colon == ":" and following not in f"{_END_OF_WORD},[]{{}}" and not after_key
