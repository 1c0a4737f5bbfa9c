"""Fields and values that newer releases add to stored objects must be marked with their feature level (core.levels)."""

import dataclasses
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from enum import IntEnum
from typing import Any, get_args, get_type_hints

import pytest
from google.protobuf.descriptor import Descriptor

import core.model
from core.codec import encode
from core.levels import FIRST, LEVEL
from core.model import EndpointSpec, PortConfig, Protocol, ServiceSpec
from core.newer_values import _numbers, _reachable, _since, newer_than
from proto import raft_pb2, store_pb2
from tests.support.servers.versions import RELEASES, unpack

ROOTS = (store_pb2.StoreEntry, store_pb2.StoreSnapshotRecord)
UNCHECKED = (raft_pb2.RaftEntry, raft_pb2.RaftCommand, raft_pb2.RaftSnapshotState)
"""Raft's own stored messages. Unlike stored objects, they are written without a check for newer values."""
RENAMED = {
    "Service.canary": "Service.trial",
    "Task.is_canary": "Task.is_on_trial",
    "CanaryStatus.": "Trial.",
    "ReleaseOptions.is_ordered": "ReleaseOptions.is_safe",
}
"""Only the numbers of fields are stored, and these have kept theirs."""

LIST_FIELDS = """
import enum, json
import core.model
from core.model import Task  # loads all names of the package
from proto import model_pb2, raft_pb2, store_pb2

def fields(message):
    yield from (f"{message.full_name}.{field.name}" for field in message.fields)
    for inner in message.nested_types:
        yield from fields(inner)

messages = [
    message
    for file in (model_pb2, raft_pb2, store_pb2)
    for message in file.DESCRIPTOR.message_types_by_name.values()
]
known = [name for message in messages for name in fields(message)]
numbers = {
    name: [int(number) for number in kind]
    for name, kind in vars(core.model).items() if isinstance(kind, type) and issubclass(kind, enum.IntEnum)
}
print(json.dumps({"fields": known, "numbers": numbers}))
"""


@pytest.fixture(scope="module", params=RELEASES, ids=str)
def released(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> dict[str, Any]:
    """The feature level, field names and enumeration numbers of a release."""
    source = unpack(request.param, tmp_path_factory.mktemp("released"))
    done = subprocess.run(
        [sys.executable, "-P", "-c", LIST_FIELDS],
        cwd="/",
        env={**os.environ, "PYTHONPATH": str(source)},
        check=True,
        capture_output=True,
    )
    listed = done.stdout.decode()
    for former, present in RENAMED.items():
        listed = listed.replace(f"v1.{former}", f"v1.{present}")
    return {"level": request.param.level, **json.loads(listed)}


def stored(*roots: Any) -> dict[str, Descriptor]:
    return {message.full_name: message for root in roots for message in _reachable(root.DESCRIPTOR)}


def test_newer_stored_fields_are_marked(released: dict[str, Any]) -> None:
    known = set(released["fields"])
    marked, unmarked = set(), set()
    for name, message in stored(*ROOTS).items():
        for field in message.fields:
            if f"{name}.{field.name}" not in known:
                # A new message needs no marks, because the field that contains it is marked.
                is_new_message = not any(each.startswith(f"{name}.") for each in known)
                is_marked = _since(field) == FIRST or released["level"] < _since(field) <= LEVEL
                (marked if is_marked or is_new_message else unmarked).add(f"{name}.{field.name}")
    assert not unmarked, f"mark these with (since) = {LEVEL}, see proto/level.proto"
    assert "pyswarm.v1.Task.volumes" in marked | known


def test_released_fields_need_no_higher_level_than_their_release(released: dict[str, Any]) -> None:
    levels = {
        f"{name}.{field.name}": _since(field) for name, message in stored(*ROOTS).items() for field in message.fields
    }
    assert not [name for name in released["fields"] if levels.get(name, FIRST) > released["level"]]


def test_raft_messages_have_no_newer_fields(released: dict[str, Any]) -> None:
    names = {f"{name}.{field.name}" for name, message in stored(*UNCHECKED).items() for field in message.fields}
    assert names <= set(released["fields"])


def test_newer_enumeration_numbers_are_marked(released: dict[str, Any]) -> None:
    checked = 0
    messages = {message.name: message for message in stored(*ROOTS).values()}
    for kind in vars(core.model).values():
        if not dataclasses.is_dataclass(kind) or kind.__name__ not in messages:
            continue
        if not any(name.startswith(f"pyswarm.v1.{kind.__name__}.") for name in released["fields"]):
            continue  # a new message needs no marks, because the field that contains it is marked
        for field, enumeration in enumerations(kind):
            newer = {int(number) for number in enumeration} - set(released["numbers"].get(enumeration.__name__, ()))
            marks = messages[kind.__name__].fields_by_name[field]
            marked = {number for number, since in _numbers(marks).items() if since > released["level"]}
            assert _since(marks) > released["level"] or newer <= marked, f"add (newer) to {kind.__name__}.{field}"
            checked += 1
    assert checked > 5


@pytest.mark.parametrize(("protocol", "newer"), [(Protocol.TCP, []), (Protocol.UDP, ["endpoint.ports.protocol"])])
def test_udp_ports_need_managers_that_support_them(protocol: Protocol, newer: list[str]) -> None:
    port = PortConfig(protocol=protocol, target_port=53)
    spec = ServiceSpec(endpoint=EndpointSpec(ports=(port,)))
    assert [found.path for found in newer_than(FIRST, encode(spec))] == newer


def enumerations(kind: Any) -> Iterator[tuple[str, type[IntEnum]]]:
    """Yield the fields of a dataclass that contain enumerations."""
    for name, hint in get_type_hints(kind).items():
        for each in (hint, *get_args(hint)):
            if isinstance(each, type) and issubclass(each, IntEnum):
                yield name, each
