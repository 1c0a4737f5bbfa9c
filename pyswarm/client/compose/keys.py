"""Reads keys.toml, the table of a compose file's keys and their types. That file explains its notation."""

import ast
import math
import re
import tomllib
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path
from typing import NamedTuple

_SCALARS = ("text", "integer", "number", "boolean", "empty")
_NAMES = {"name": "^[a-zA-Z0-9._-]+$", "text": ".+", "line": "^.+$", "lowercase": "^[a-z]+$"}


class Row(NamedTuple):
    type: str
    description: str = ""


@dataclass(frozen=True, slots=True)
class Type:
    """Describes the valid values of a key. `pattern` applies only to texts, and the limits only to numbers."""

    kinds: tuple[str, ...] = ()
    """Kinds of scalars, `list` and `mapping`. Without any, all values are valid."""
    forms: tuple[Type, ...] = ()
    words: tuple[str, ...] = ()
    pattern: str = ""
    minimum: float = -math.inf
    maximum: float = math.inf
    items: Type | None = None
    """The type of a list's items, or of the values whose keys match `names`."""
    keys: Mapping[str, Type] = field(default_factory=dict)
    names: re.Pattern[str] | None = None
    is_open: bool = False
    """Whether a mapping may have keys that are not in `keys` and do not match `names`."""
    is_required: bool = False


@cache
def _table() -> tuple[dict[str, str], dict[str, Row]]:
    sections = tomllib.loads(Path(__file__).with_name("keys.toml").read_text("utf-8"))
    aliases = sections.pop("types")
    return aliases, {_below(path, key): Row(*row) for path, keys in sections.items() for key, row in keys.items()}


def rows() -> Mapping[str, Row]:
    """Return the row of each key by its path, such as `services.*.ports.target`."""
    return _table()[1]


@cache
def file_type() -> Type:
    """Return the type of a whole compose file."""
    return _Parser(*_table()).parse("keys", "")


def _below(path: str, key: str) -> str:
    return f"{path}.{key}" if path else key


class _Parser:
    """Converts the notation of types, which has the syntax of Python's expressions."""

    def __init__(self, aliases: Mapping[str, str], rows: Mapping[str, Row]) -> None:
        self._aliases = aliases
        self._children: dict[str, dict[str, str]] = defaultdict(dict)
        for path, row in rows.items():
            parent, _, key = path.rpartition(".")
            self._children[parent][key] = row.type

    def parse(self, text: str, path: str) -> Type:
        return self._type(ast.parse(text, mode="eval").body, path)

    def _type(self, node: ast.expr, path: str) -> Type:
        match node:
            case ast.Name("any"):
                return Type()
            case ast.Name(name) if name in _SCALARS:
                return Type((name,))
            case ast.Name(name) if name in self._aliases:
                return self.parse(self._aliases[name], path)
            case ast.Name("keys" | "only_keys" | "open_keys" as name):
                keys = {key: self.parse(text, _below(path, key)) for key, text in self._children[path].items()}
                names = re.compile("^x-") if name == "keys" else None
                return Type(("mapping",), keys=keys, names=names, is_open=name == "open_keys")
            case ast.Dict([ast.Name("other")]):
                return Type(("mapping",), is_open=True)
            case ast.Dict([ast.Name(name), *other], [item, *_]):
                items = self._type(item, f"{path}.*")
                return Type(("mapping",), items=items, names=re.compile(_NAMES[name]), is_open=bool(other))
            case ast.List([item]):
                return Type(("list",), items=self._type(item, path))
            case ast.Set(words):
                return Type(("text",), words=tuple(map(ast.literal_eval, words)))
            case ast.Call(ast.Name("matching"), [pattern]):
                return Type(("text",), pattern=ast.literal_eval(pattern))
            case ast.Call(ast.Name("integer"), limits):
                minimum, maximum, *_ = (*map(ast.literal_eval, limits), math.inf)
                return Type(("integer",), minimum=minimum, maximum=maximum)
            case ast.BinOp(left, ast.BitOr(), right):
                first, second = self._type(left, path), self._type(right, path)
                return replace(second if first == Type(first.kinds) else first, kinds=first.kinds + second.kinds)
            case ast.Call(ast.Name("either"), options):
                forms = tuple(self._type(option, path) for option in options)
                return Type(tuple(kind for form in forms for kind in form.kinds), forms)
            case ast.Call(ast.Name("required"), [item]):
                return replace(self._type(item, path), is_required=True)
        raise ValueError(f"{path} in keys.toml has the unknown type {ast.unparse(node)}")
