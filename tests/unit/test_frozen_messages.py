"""The messages that nodes of different versions exchange never change (docs/internals/formats.md)."""

import re
from collections.abc import Iterator
from pathlib import Path

from google.protobuf import descriptor_pool
from google.protobuf.descriptor import Descriptor, MethodDescriptor

from core.formats import FORMAT
from proto import ca_pb2, control_pb2, epochs_pb2, raft_pb2
from tests.support.servers.versions import PROJECT, unpack_last_release

__all__ = ["ca_pb2", "control_pb2", "epochs_pb2", "raft_pb2"]  # importing them registers their descriptors
PAGE = (PROJECT / "docs/internals/formats.md").read_text()
FROZEN = Path(__file__).with_name("frozen_messages.txt")
"""A line for each RPC and field. Add lines to it, but change none."""
POOL = descriptor_pool.Default()


def documented() -> Iterator[str]:
    """Describe each RPC and field that the page's table names, as it is now."""
    table = PAGE.partition("## Frozen messages")[2].partition("\n## ")[0]
    for names, fields in re.findall(r"^\|[^|]*\|([^|]*`[^|]*)\|([^|]*)\|$", table, re.MULTILINE):
        for name in re.findall(r"`([\w.]+)`", names):
            if "." in name:
                yield described_rpc(POOL.FindMethodByName(f"pyswarm.v1.{name}"))
            elif "with all" in names:
                for method in POOL.FindServiceByName(f"pyswarm.v1.{name}").methods:
                    yield described_rpc(method)
                    yield from with_inner_messages(method.input_type)
                    yield from with_inner_messages(method.output_type)
            else:
                yield from described(POOL.FindMessageTypeByName(f"pyswarm.v1.{name}"), re.findall(r"`(\w+)`", fields))


def described_rpc(method: MethodDescriptor) -> str:
    request = "stream " * method.client_streaming + method.input_type.name
    response = "stream " * method.server_streaming + method.output_type.name
    return f"{method.full_name}({request}) returns {response}"


def described(message: Descriptor, only: list[str]) -> Iterator[str]:
    for field in [message.fields_by_name[name] for name in only] or message.fields:
        kind = field.message_type.name if field.message_type else f"type {field.type}"
        yield f"{field.full_name} = {field.number}: {'repeated ' * field.is_repeated}{kind}"


def with_inner_messages(message: Descriptor) -> Iterator[str]:
    yield from described(message, [])
    for field in message.fields:
        if field.message_type is not None:
            yield from with_inner_messages(field.message_type)


def test_frozen_messages_are_unchanged_and_the_page_names_them() -> None:
    assert sorted(set(documented())) == FROZEN.read_text().splitlines()


def definitions(source: Path) -> dict[str, list[str]]:
    """Return the words of each .proto file, without comments."""
    return {path.name: re.sub("//.*", "", path.read_text()).split() for path in source.glob("proto/*.proto")}


def test_format_is_raised_if_a_message_has_changed_since_the_last_release(tmp_path: Path) -> None:
    rows = re.findall(r"^\| (\d+) \| ([^|]+) \|", PAGE, re.MULTILINE)
    released = max(int(number) for number, commit in rows if commit != "in development")
    has_changed = definitions(PROJECT) != definitions(unpack_last_release(tmp_path))
    assert int(rows[-1][0]) == FORMAT
    assert released < FORMAT or not has_changed
