"""The table of keys beside the JSON schema that is embedded in the real Docker Compose."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from jsonschema import Draft202012Validator

from pyswarm.client.compose import keys, schema
from pyswarm.client.compose.document import StackError, parse
from tests.compose.comparison import compose_program

VALUES = (None, True, 1, 1.0, 1.5, "", "text", [], [1], {})
NAMES = ("unknown", "x-own", "Upper", "a b", "", "two\nlines")
ALSO_ACCEPTED = {
    "version": "Docker's command accepts a number",
    "services.*.container_name": "Docker's command accepts any text",
    "services.*.pull_policy": "the whole value is checked when the service is converted",
}
"""The paths at which pyswarm accepts more than the schema, and the reasons."""

pytestmark = pytest.mark.nightly


@pytest.fixture
def embedded() -> dict[str, Any]:
    program = Path(compose_program()).read_bytes()
    middle = program.index(b'"$id": "compose_spec.json"')
    text = program[program.rindex(b"{", 0, middle) : middle + 2**20].decode(errors="replace")
    return json.JSONDecoder().raw_decode(text)[0]


def samples(root: dict[str, Any], node: dict[str, Any], path: str) -> Iterator[tuple[str, Any]]:
    """Yield values for a node of the schema, each with the path of the part that it tries. The first one is valid."""
    if "$ref" in node:
        yield from samples(root, root["$defs"][node["$ref"].rpartition("/")[2]], path)
        return
    for form in node.get("oneOf", ()):
        yield from samples(root, form, path)
    if "items" in node:
        yield from ((inner, [item]) for inner, item in samples(root, node["items"], path))
    elif "properties" in node or "patternProperties" in node:
        yield from mapping_samples(root, node, path)
    words = node.get("enum") or node.get("pattern", "text").split("|")
    limits = [node[limit] + step for limit in ("minimum", "maximum") if limit in node for step in (-1, 0, 1)]
    yield from ((path, value) for value in (*words, *limits, *VALUES))


def mapping_samples(root: dict[str, Any], node: dict[str, Any], path: str) -> Iterator[tuple[str, Any]]:
    children = node.get("properties", {})
    valid = {key: next(samples(root, children[key], path))[1] for key in node.get("required", ())}
    yield path, valid
    for missing in valid:
        yield path, {key: value for key, value in valid.items() if key != missing}
    for key, child in children.items():
        yield from ((inner, valid | {key: value}) for inner, value in samples(root, child, f"{path}.{key}".lstrip(".")))
    for pattern, child in node.get("patternProperties", {}).items():
        if pattern != "^x-":
            yield from ((inner, {"a": value}) for inner, value in samples(root, child, f"{path}.*"))
    yield from ((path, valid | {name: value}) for name in NAMES for value in ("text", {}, [[]]))


def is_accepted(document: Any) -> bool:
    try:
        schema.check(parse(json.dumps(document), "file")[0].content)
    except StackError:
        return False
    return True


def test_table_has_the_keys_of_composes_schema(embedded: dict[str, Any]) -> None:
    theirs = {path for path, _ in samples(embedded, embedded, "") if path and not path.endswith("*")}
    ours = {path for path in keys.rows() if not path.startswith("services.*.x-")}
    assert ours == theirs | {"services.*.cgroupns_mode"}, "only Docker's command has this further key"


def test_each_key_takes_the_same_values_as_in_composes_schema(embedded: dict[str, Any]) -> None:
    # Compose checks the merged files, and pyswarm each file. An earlier file may have a dependency's condition.
    _, long_form = embedded["$defs"]["service"]["properties"]["depends_on"]["oneOf"]
    for dependency in long_form["patternProperties"].values():
        dependency["required"].remove("condition")
    validator = Draft202012Validator(embedded)
    differences = {
        (path, accepted)
        for path, document in samples(embedded, embedded, "")
        if isinstance(document, dict) and (accepted := is_accepted(document)) != validator.is_valid(document)
    }
    assert differences == {(path, True) for path in ALSO_ACCEPTED}
