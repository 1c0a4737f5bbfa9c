"""Nothing can change an object of the model. The store shares these objects with the thread that writes snapshots."""

import importlib
import pkgutil
from collections.abc import Iterator
from dataclasses import fields, is_dataclass, replace
from enum import Enum
from types import NoneType, UnionType
from typing import Any, get_args, get_origin, get_type_hints

import pytest

import core.model
from core.codec import dump, has_message, load
from core.model.logs import LogBlock
from manager.control.values import converter
from manager.state.store.kinds import KINDS
from proto.control_pb2 import CallValue
from tests.api.http.bodies import SERVICE

SCALARS = (NoneType, int, float, str, bytes, Enum)
STACK = """
services:
  web:
    image: nginx
    labels: {a: b}
    environment: {A: "${A}"}
    logging: {driver: json-file, options: {max-size: 1m}}
    networks: [back]
    volumes: [data:/data]
    deploy: {labels: {a: b}}
networks: {back: {labels: {a: b}}}
volumes: {data: {labels: {a: b}}}
"""


def model_classes() -> Iterator[Any]:
    for found in pkgutil.iter_modules(core.model.__path__, "core.model."):
        module = importlib.import_module(found.name)
        own = (each for each in vars(module).values() if isinstance(each, type) and each.__module__ == found.name)
        # A block of log lines is never stored, and a copy of its columns would cost time.
        yield from (kind for kind in own if is_dataclass(kind) and kind is not LogBlock)


def is_immutable(hint: Any) -> bool:
    if get_origin(hint) in (tuple, frozenset, frozendict, UnionType):
        return all(is_immutable(part) for part in get_args(hint) if part is not ...)
    if get_origin(hint) is not None:
        return False
    if is_dataclass(hint):
        return hint.__dataclass_params__.frozen
    return issubclass(hint, (*SCALARS, tuple))


def mutable_parts(value: Any, place: str) -> Iterator[str]:
    if is_dataclass(value):
        for field in fields(value):
            yield from mutable_parts(getattr(value, field.name), f"{type(value).__name__}.{field.name}")
    elif isinstance(value, tuple | frozenset | frozendict):
        for item in value.values() if isinstance(value, frozendict) else value:
            yield from mutable_parts(item, place)
    elif not isinstance(value, SCALARS):
        yield f"{place}: {type(value).__name__}"


def test_classes_are_frozen_and_declare_only_immutable_fields() -> None:
    kinds = list(model_classes())
    assert len(kinds) > 150
    assert [kind.__name__ for kind in kinds if not is_immutable(kind)] == []
    declared = {}
    for kind in kinds:
        hints = get_type_hints(kind)  # these also have a cache, which is no field and is never stored
        declared |= {f"{kind.__name__}.{field.name}": hints[field.name] for field in fields(kind)}
    assert [place for place, hint in declared.items() if not is_immutable(hint)] == []


def map_fields() -> Iterator[Any]:
    for kind in filter(has_message, model_classes()):
        for name, hint in get_type_hints(kind).items():
            if get_origin(hint) is frozendict:
                yield pytest.param(kind, name, get_args(hint)[1], id=f"{kind.__name__}.{name}")


@pytest.mark.parametrize(("kind", "name", "value_type"), list(map_fields()))
def test_decoded_maps_are_frozen(kind: Any, name: str, value_type: type) -> None:
    for content in ({}, {"key": value_type(1)}):
        decoded = load(kind, dump(replace(load(kind, b""), **{name: frozendict(content)})))
        assert getattr(decoded, name) == content
        assert list(mutable_parts(decoded, "")) == []


def test_map_in_a_control_call_stays_frozen() -> None:
    conversion, message = converter(frozendict[str, int]), CallValue()
    conversion.write(frozendict(a=1), message)
    received = conversion.read(message)
    assert (received, type(received)) == ({"a": 1}, frozendict)


async def test_objects_from_the_api_are_frozen(pyswarm, session, cluster) -> None:
    async with session.post("http://docker/services/create", json=SERVICE) as response:
        assert response.status == 201, await response.text()
    for command in (
        "env set --stack=shop A=1",
        "env set --stack=shop B=2",
        "node update --label-add=a=b self",
        "service update --detach --no-resolve-image --label-add=c=d web",
        "team create blog",
    ):
        await pyswarm(*command.split())
    await pyswarm("secret", "create", "--label=a=b", "key", "-", stdin="data")
    await pyswarm("config", "create", "--label=a=b", "page", "-", stdin="data")
    await pyswarm("stack", "deploy", "--resolve-image=never", "--compose-file=-", "shop", stdin=STACK)
    stored = {name: cluster.store.all(kind) for name, kind in KINDS.items()}
    created = "cluster node service task secret config network release environment team"
    assert [name for name in created.split() if not stored[name]] == []
    found = {place for items in stored.values() for item in items for place in mutable_parts(item, "")}
    assert found == set()
