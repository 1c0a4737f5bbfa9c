"""Clients and managers decide by codes and types, so that a message can be reworded without changing behaviour.

The test finds string searches in values whose name marks them as a message. It misses values with other names.
"""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
_STORED = "the store has this state only as a text, also in clusters and backups of earlier versions"
_FOREIGN = "the text comes from another program"
_LAYOUT = "it only changes how a text is shown"
ALLOWED = {
    "manager/control/remote.py": _FOREIGN,
    "manager/diagnosis/remedies.py": "the errors of tasks come from the engine, the runtime, and agents of any version",
    "manager/notifications/texts.py": _LAYOUT,
    "manager/orchestrator/start_conditions.py": _STORED,
    "manager/orchestrator/update_status.py": _STORED,
    "manager/storage/volumes/problems.py": _STORED,
    "pyswarm/client/deployment/release_waiting.py": _LAYOUT,
    "pyswarm/client/errors.py": _LAYOUT,
    "pyswarm/client/formatting.py": _LAYOUT,
    "pyswarm/client/older_errors.py": "for daemons of version 0.3.0",
    "pyswarm/client/progress/older_daemons.py": "for daemons of version 0.3.0",
    "pyswarm/daemon/wire/node.py": _LAYOUT,
}
"""The files that may search in messages, with the reason."""
_MESSAGE = re.compile(r"(^|_)(message|err|error|reason|problem|remedy|warning)$", re.IGNORECASE)
_METHODS = {"startswith", "endswith", "partition", "rpartition", "split", "removeprefix", "removesuffix", "find"}
_OF_PATTERNS = {"search", "match", "fullmatch", "sub", "findall"}


def is_message(node: ast.expr) -> bool:
    match node:
        case ast.Name(name) | ast.Attribute(attr=name) | ast.Subscript(slice=ast.Constant(str(name))):
            return bool(_MESSAGE.search(name))
        case ast.Call(ast.Attribute(attr="get"), [ast.Constant(str(name)), *_]):
            return bool(_MESSAGE.search(name))
        case ast.Call(ast.Name("str"), [value]):
            return is_message(value)
    return False


def searches(source: str) -> Iterator[ast.expr]:
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Call(ast.Attribute(value, method), [_, *_]) if method in _METHODS and is_message(value):
                yield node
            case ast.Call(ast.Attribute(_, method), [*_, value]) if method in _OF_PATTERNS and is_message(value):
                yield node
            case ast.Compare(ast.Constant(str(key))) if key.isalpha() and key[0].isupper():
                pass  # a key of JSON, such as "ID"
            case ast.Compare(_, [ast.In() | ast.NotIn()], [value]) if is_message(value):
                yield node


@pytest.mark.parametrize(
    "source",
    ['"; waiting" in status.message', 'item["Message"].partition(";")', "WAITS.match(problem)", '"x" in str(error)'],
)
def test_search_in_a_message_is_found(source: str):
    assert list(searches(source))


@pytest.mark.slow
def test_only_the_listed_files_search_in_messages():
    found = {
        str(file.relative_to(ROOT)): lines
        for package in ("manager", "pyswarm")
        for file in (ROOT / package).rglob("*.py")
        if (lines := [f"{node.lineno}: {ast.unparse(node)}" for node in searches(file.read_text())])
    }
    assert {file: lines for file, lines in found.items() if file not in ALLOWED} == {}
    assert ALLOWED.keys() <= found.keys(), "remove these files from ALLOWED"
