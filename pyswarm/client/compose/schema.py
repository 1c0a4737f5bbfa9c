"""Checks a compose file against the schema of the Compose Specification."""

import json
import re
from collections.abc import Iterable, Sequence
from difflib import get_close_matches
from functools import cache
from importlib.resources import files
from typing import Any

from jsonschema import Draft202012Validator
from jsonschema.exceptions import ValidationError, best_match
from jsonschema.validators import extend

from pyswarm.client.compose.document import Items, Place, StackError, Table
from pyswarm.client.compose.routes import KEY as ROUTES_KEY
from pyswarm.client.inputs.families import FAMILIES

_OWN_KEYS = (ROUTES_KEY, *(family.key for family in FAMILIES))
_KINDS = {
    "object": "a mapping",
    "array": "a list",
    "string": "text",
    "integer": "a whole number",
    "number": "a number",
    "boolean": "true or false",
    "null": "empty",
}
_MAX_SHOWN = 60
_MAX_KEYS = 20
"""The maximum number of valid keys that a message lists."""


def check(document: Table) -> None:
    """Raise StackError for the most specific mistake in the file."""
    error = best_match(_validator().iter_errors(document))
    if error is not None:
        path = list(error.absolute_path)
        if unknown := _unknown_keys(error):
            path.append(unknown[0])
        raise StackError(_place(document, path), _joined(path), _explained(error, unknown))


@cache
def _validator() -> Any:
    schema = json.loads((files("pyswarm.client.compose") / "compose-spec.json").read_text("utf-8"))
    del schema["$schema"]  # With this key, the library would return to its own class of validator.
    service = schema["$defs"]["service"]["properties"]
    # Docker's command also accepts these keys and types.
    service |= {"cgroupns_mode": {"type": "string"}, "container_name": {"type": "string"}}
    schema["properties"]["version"] = {"type": ["string", "number"]}
    # Compose checks the merged files, in which an earlier file may have the condition, and repeated items are gone.
    for dependency in service["depends_on"]["oneOf"][1]["patternProperties"].values():
        del dependency["required"]
    return extend(Draft202012Validator, {"uniqueItems": lambda *_: None})(schema)  # type: ignore[no-untyped-call]


def _unknown_keys(error: ValidationError) -> list[str]:
    if error.validator != "additionalProperties":
        return []
    schema: Any = error.schema
    known, patterns = schema.get("properties", {}), schema.get("patternProperties", {})
    keys: Iterable[str] = error.instance  # type: ignore[assignment]
    return [key for key in keys if key not in known and not any(re.search(pattern, key) for pattern in patterns)]


def _explained(error: ValidationError, unknown: Sequence[str]) -> str:
    schema: Any = error.schema
    if unknown:
        return _explained_key(unknown[0], error.instance[unknown[0]], list(schema.get("properties", {})))  # type: ignore[index]
    if error.validator == "type":
        kinds = schema["type"] if isinstance(schema["type"], list) else [schema["type"]]
        return f"must be {' or '.join(_KINDS[kind] for kind in kinds)}, not {_shown(error.instance)}"
    if error.validator == "enum":
        return f"must be {' or '.join(map(str, schema['enum']))}, not {_shown(error.instance)}"
    if error.validator == "required":
        missing = [key for key in schema["required"] if key not in error.instance]  # type: ignore[operator]
        return f"the key {missing[0]} is missing"
    if error.validator in ("anyOf", "oneOf"):
        kinds = list(dict.fromkeys(kind for option in schema[error.validator] for kind in _kinds(option)))
        return f"must be {' or '.join(_KINDS[kind] for kind in kinds)}, not {_shown(error.instance)}"
    return error.message if len(error.message) < 2 * _MAX_SHOWN else f"{_shown(error.instance)} is not valid here"


def _explained_key(key: str, value: Any, known: Sequence[str]) -> str:
    if not known:
        return "the name may only have letters, digits, `.`, `_` and `-`"
    is_service = "deploy" in known
    if similar := get_close_matches(key, [*known, *_OWN_KEYS] if is_service else known, 1):
        return f"unknown key; did you mean {similar[0]}?"
    if "services" in known and isinstance(value, dict) and value.keys() & {"image", "build"}:
        return "unknown key; a service belongs below `services:`"
    return f"unknown key; valid keys: {', '.join(known)}" if len(known) <= _MAX_KEYS else "unknown key"


def _kinds(schema: Any) -> list[str]:
    """Return the types that a part of the schema allows."""
    if "$ref" in schema:
        return _kinds(_validator().schema["$defs"][schema["$ref"].rpartition("/")[2]])
    options = [kind for option in schema.get("oneOf", schema.get("anyOf", ())) for kind in _kinds(option)]
    kinds = schema.get("type", options)
    return [kinds] if isinstance(kinds, str) else kinds


def _shown(value: Any) -> str:
    if value is None:
        return "empty"
    if isinstance(value, dict | list):
        return "a mapping" if isinstance(value, dict) else "a list"
    text = repr(value)
    return text if len(text) <= _MAX_SHOWN else f"{text[:_MAX_SHOWN]}..."


def _place(document: Table, path: Sequence[str | int]) -> Place:
    """Return the place of the value at `path`, or of its closest existing parent."""
    place, value = document.place, document
    for key in path:
        if (isinstance(value, Table) and isinstance(key, str) and key in value) or (
            isinstance(value, Items) and isinstance(key, int)
        ):
            place, value = value.places[key], value[key]
    return place


def _joined(path: Sequence[str | int]) -> str:
    text = ""
    for key in path:
        text += f"[{key}]" if isinstance(key, int) else f".{key}" if text else key
    return text
