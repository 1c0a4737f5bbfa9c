"""Clients and managers decide by codes and types, so that a message can be reworded without changing behaviour.

The test finds string searches in values whose name marks them as a message, and searches for a literal of several words
in any value. It misses other searches. It also finds comparisons of a stored or received message with a
fixed text.
"""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
_FOREIGN = "the text comes from another program"
_LAYOUT = "it only changes how a text is shown"
_STORED = "earlier versions have stored only the text"
ALLOWED = {
    "manager/control/remote.py": _FOREIGN,
    "manager/diagnosis/remedies.py": "it only chooses advice, for errors of the engine, the runtime and any agent",
    "manager/notifications/texts.py": _LAYOUT,
    "manager/state_migrations/codes.py": _STORED,
    "manager/state_migrations/updates.py": _STORED,
    "manager/storage/volumes/problems.py": _LAYOUT,
    "pyswarm/client/compose/document.py": _FOREIGN,
    "pyswarm/client/compose/hidden_values.py": "it searches for stored values, not for the wording",
    "pyswarm/client/deployment/release_waiting.py": _LAYOUT,
    "pyswarm/client/errors.py": _LAYOUT,
    "pyswarm/client/formatting.py": _LAYOUT,
    "pyswarm/client/registry_auth.py": _FOREIGN,
    "pyswarm/daemon/access/issuers.py": _FOREIGN,
    "pyswarm/client/ssh/dialer.py": _FOREIGN,
    "pyswarm/common/builds/docker.py": _FOREIGN,
    "pyswarm/daemon/native/containers.py": _FOREIGN,
    "pyswarm/tools/dev/host.py": "it searches a process's command line, which is no message",
}
"""The files that may search in messages, with the reason."""
_CLIENTS = ("pyswarm/cli/", "pyswarm/client/", "pyswarm/dashboard/")
_MESSAGE = re.compile(r"(^|_)(message|err|error|reason|problem|remedy|warning|stderr)$|^(?-i:Warnings)$", re.IGNORECASE)
_METHODS = {"startswith", "endswith", "partition", "rpartition", "split", "removeprefix", "removesuffix", "find"}
_OF_PATTERNS = {"search", "match", "fullmatch", "sub", "findall"}


def is_message(node: ast.expr) -> bool:
    match node:
        case ast.Name(name) | ast.Attribute(attr=name) | ast.Subscript(slice=ast.Constant(str(name))):
            return bool(_MESSAGE.search(name)) and name != "stop_reason"  # that is a code
        case ast.Call(ast.Attribute(attr="get"), [ast.Constant(str(name)), *_]):
            return bool(_MESSAGE.search(name))
        case ast.Call(ast.Name("str"), [value]):
            return is_message(value)
        case ast.Call(ast.Attribute(value, "lower" | "strip" | "lstrip" | "decode")) | ast.BoolOp(values=[value, *_]):
            return is_message(value)
    return False


def is_stored(node: ast.expr) -> bool:
    """Return whether a daemon reads the message from an object. A variable may hold the daemon's own constant."""
    return isinstance(node, ast.Attribute) and ast.unparse(node) != "stop.reason"  # that is a code


def is_phrase(node: ast.expr) -> bool:
    match node:
        case ast.Constant(str(text)):
            return bool(re.search(r"[a-z]{2} [a-z]{2}", text))
    return False


def is_fixed_text(node: ast.expr) -> bool:
    match node:
        case ast.Name(name):
            return name.isupper()
        case ast.Tuple(items):
            return any(map(is_fixed_text, items))
    return is_phrase(node)


def searches(source: str, is_client: bool) -> Iterator[ast.expr]:
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Call(ast.Attribute(value, method), [_, *_]) if method in _METHODS and is_message(value):
                yield node
            case ast.Call(ast.Attribute(_, method), [*_, value]) if method in _OF_PATTERNS and is_message(value):
                yield node
            case ast.Compare(ast.Constant(str(key))) if key.isalpha() and key[0].isupper():
                pass  # a key of JSON, such as "ID"
            case ast.Compare(part, [ast.In() | ast.NotIn()], [value]) if is_message(value) or is_phrase(part):
                yield node
            case ast.Call(ast.Attribute(_, method), [part, *_]) if method in _METHODS and is_phrase(part):
                yield node
            case ast.Compare(value, [_], [other]) if is_message(value) and is_fixed_text(other):
                if is_client or is_stored(value):
                    yield node


@pytest.mark.parametrize(
    "source",
    [
        '"; waiting" in status.message',
        'item["Message"].partition(";")',
        "WAITS.match(problem)",
        '"x" in str(error)',
        '"x" in error.message.lower()',
        'text in (info.get("Warnings") or ())',
        'progress.error not in ("", NOT_AS_SPECIFIED)',
        'reason == "it is down"',
        'line.startswith("no such")',
        '"no such" in line',
    ],
)
def test_search_in_a_message_is_found(source: str):
    assert list(searches(source, is_client=True))


@pytest.mark.slow
def test_only_the_listed_files_search_in_messages():
    found = {}
    for file in [*ROOT.glob("manager/**/*.py"), *ROOT.glob("pyswarm/**/*.py")]:
        name = str(file.relative_to(ROOT))
        for node in searches(file.read_text(), is_client=name.startswith(_CLIENTS)):
            found.setdefault(name, []).append(f"{node.lineno}: {ast.unparse(node)}")
    assert {file: lines for file, lines in found.items() if file not in ALLOWED} == {}
    assert ALLOWED.keys() <= found.keys(), "remove these files from ALLOWED"
