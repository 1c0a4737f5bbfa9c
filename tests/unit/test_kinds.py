"""Every kind of stored object is described in all tables (see CONTRIBUTING.md)."""

from collections.abc import Iterator
from dataclasses import fields
from typing import Any, get_args

import pytest

import core.model
from core.codec import dump, load
from core.model import (
    AttachedContainer,
    BackupTarget,
    Certificate,
    Cluster,
    Environment,
    Gateway,
    HostPath,
    Image,
    Network,
    Node,
    Release,
    Router,
    Service,
    StoreObject,
    Task,
    Volume,
)
from manager.control.kinds import CONTROLLED
from manager.state.store import STORED
from proto import store_pb2
from pyswarm.daemon.api import endpoints
from pyswarm.daemon.api.handlers import objects
from pyswarm.daemon.wire.kinds import SHOWN

WITHOUT_EVENTS = {Cluster, Task, AttachedContainer}
"""Kinds that users do not create, and that have no entry in the API's table."""
WITH_OWN_HANDLERS = {
    Node,
    Service,
    Network,
    Volume,
    Image,
    HostPath,
    Router,
    Certificate,
    Release,
    Gateway,
    Environment,
}


def missing_parts(kind: Any) -> Iterator[str]:
    """Yield the files in which the description of the kind is missing or wrong."""
    if getattr(core.model, kind.__name__, None) is not kind:
        yield "core/model/__init__.py"
    if kind not in STORED:
        yield "manager/state/store/kinds.py"
        return
    key = STORED[kind].key
    for message in (store_pb2.Change, store_pb2.StoreSnapshotRecord):
        field = message.DESCRIPTOR.fields_by_name.get(key)
        if field is None or field.message_type.name != kind.__name__:
            yield "proto/store.proto"
            return
    if set(field.message_type.fields_by_name) != {each.name for each in fields(kind)} - {"spec"} | _stored_spec(kind):
        yield "proto/model.proto"
    is_generic = kind not in WITHOUT_EVENTS | WITH_OWN_HANDLERS
    if kind not in CONTROLLED or (is_generic and CONTROLLED[kind].writes is None):
        yield "manager/control/kinds.py"
    if is_generic and STORED[kind].name is None:
        yield "manager/state/store/kinds.py"
    if kind not in WITHOUT_EVENTS and (kind not in SHOWN or (is_generic and SHOWN[kind].codec is None)):
        yield "pyswarm/daemon/wire/kinds.py"
    if is_generic and not _has_routes(kind):
        yield "pyswarm/daemon/api/endpoints.py"


def _stored_spec(kind: Any) -> set[str]:
    """A task's message does not contain the spec, which many tasks share."""
    return {each.name for each in fields(kind) if each.name == "spec" and not each.metadata.get("shared")}


def _has_routes(kind: Any) -> bool:
    served = {(method, path) for method, path, _ in endpoints.ROUTES}
    lists = [
        path for _, path, handler in endpoints.ROUTES if kind in objects.of and handler == objects.of[kind].list_all
    ]
    return any(
        {("GET", f"{path}/{{ref}}"), ("POST", f"{path}/create"), ("DELETE", f"{path}/{{ref}}")} <= served
        for path in lists
    )


@pytest.mark.parametrize("kind", get_args(StoreObject))
def test_kind_is_described_completely(kind: Any) -> None:
    assert list(missing_parts(kind)) == []
    item, stored = kind("1"), STORED[kind]
    assert isinstance(stored.shown_name(item), str)
    assert not any(stored.labels(item).values())
    assert kind is Task or load(kind, dump(item)) == item


def test_tables_and_messages_have_no_other_kinds() -> None:
    kinds = set(get_args(StoreObject))
    assert set(STORED) | set(CONTROLLED) | set(SHOWN) == kinds
    in_log = store_pb2.Change.DESCRIPTOR.oneofs_by_name["object"].fields
    assert {field.message_type.name for field in in_log} == {kind.__name__ for kind in kinds}


@pytest.mark.parametrize(
    ("table", "file"),
    [
        (STORED, "manager/state/store/kinds.py"),
        (CONTROLLED, "manager/control/kinds.py"),
        (SHOWN, "pyswarm/daemon/wire/kinds.py"),
    ],
)
def test_missing_entry_is_detected(monkeypatch: pytest.MonkeyPatch, table: dict[Any, Any], file: str) -> None:
    monkeypatch.delitem(table, BackupTarget)
    assert list(missing_parts(BackupTarget)) == [file]


def test_missing_route_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    others = [route for route in endpoints.ROUTES if route[2] != objects.of[BackupTarget].remove]
    monkeypatch.setattr(endpoints, "ROUTES", others)
    assert list(missing_parts(BackupTarget)) == ["pyswarm/daemon/api/endpoints.py"]
