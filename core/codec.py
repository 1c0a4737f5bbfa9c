"""Conversion between the dataclasses of core.model and protobuf messages.

A dataclass and the message of the same name have the same field names. An absent optional field is decoded as None.
Other absent fields become 0, an empty value, or a dataclass with default values.

Many tasks have the same spec. So the codec skips `Task.spec`, which has the metadata `shared`. `pack_tasks` writes each
spec once, and `unpack_tasks` puts the specs back into the tasks.
"""

import dataclasses
import types
from collections.abc import Callable, Iterable, Mapping, Sequence
from enum import IntEnum
from functools import cache
from typing import Any, Union, get_args, get_origin, get_type_hints

from google.protobuf.message import DecodeError, Message

from core.errors import InvalidArgument
from core.model import Task, TaskSpec
from proto import dispatcher_pb2
from proto import model_pb2 as pb

SpecKey = tuple[str, int]
"""(service id, spec version) of a shared task spec."""

_Encode = Callable[[Any], Any]
_Decode = Callable[..., Any]


def encode(value: object) -> Any:
    """Return the message for a dataclass of core.model."""
    kind: Any = type(value)
    return _message_type(kind)(**contents(value))


def contents(value: object, leave_out: str = "") -> dict[str, Any]:
    """Return the constructor arguments of the message for `value`, without the field `leave_out`.

    The constructor of an outer message accepts this dict in place of the inner message. This saves a copy.
    """
    kind: Any = type(value)
    found: dict[str, Any] = _codec(kind, leave_out)[0](value)
    return found


def decode[T](kind: type[T], message: Any, **shared: Any) -> T:
    """Return the dataclass of type `kind` with the fields of `message`.

    `shared` has the values of the fields that are not part of the message. Raises InvalidArgument for an unknown enum
    value.
    """
    decodable: Any = kind
    try:
        decoded: T = _codec(decodable)[1](message, **shared)
    except ValueError as error:
        raise InvalidArgument(f"malformed {kind.__name__}: {error}") from error
    return decoded


def dump(value: object) -> bytes:
    """Return the serialized message for `value`. Equal values give equal bytes."""
    data: bytes = encode(value).SerializeToString(deterministic=True)
    return data


def load[T](kind: type[T], data: bytes) -> T:
    """Return the value that `dump` serialized. Raises InvalidArgument for malformed data."""
    loadable: Any = kind
    return decode(kind, parse(_message_type(loadable), data))


def parse(message_type: type[Message], data: bytes) -> Any:
    """Return the message that is serialized in `data`. Raises InvalidArgument for malformed data."""
    try:
        return message_type.FromString(data)
    except DecodeError as error:
        raise InvalidArgument(f"malformed {message_type.__name__}") from error


def has_message(kind: type) -> bool:
    """Return whether a message can hold all fields of this dataclass."""
    if any(field.metadata.get("shared") for field in dataclasses.fields(kind)):
        return False
    is_in_model = kind.__module__.startswith("core.model.")
    return is_in_model and (hasattr(pb, kind.__name__) or hasattr(dispatcher_pb2, kind.__name__))


def pack_tasks(tasks: Iterable[Task]) -> pb.TaskSet:
    """Return a message with the tasks, and with each of their specs once."""
    specs: dict[SpecKey, TaskSpec] = {}
    packed: list[Any] = []
    for task in tasks:
        specs[(task.service_id, task.spec_version)] = task.spec
        packed.append(contents(task))
    return pb.TaskSet(specs=pack_specs(specs), tasks=packed)


def pack_specs(specs: Mapping[SpecKey, TaskSpec]) -> list[pb.SharedSpec]:
    return [
        pb.SharedSpec(service_id=service_id, spec_version=version, spec=encode(spec))
        for (service_id, version), spec in specs.items()
    ]


def unpack_specs(packed: Sequence[pb.SharedSpec]) -> dict[SpecKey, TaskSpec]:
    return {(item.service_id, item.spec_version): decode(TaskSpec, item.spec) for item in packed}


def unpack_task(message: pb.Task, specs: Mapping[SpecKey, TaskSpec]) -> Task:
    """Return the task with its spec from `specs`. Raises InvalidArgument if the spec is missing."""
    spec = specs.get((message.service_id, message.spec_version))
    if spec is None:
        raise InvalidArgument(f"the message does not contain the spec of task {message.id}")
    return decode(Task, message, spec=spec)


def unpack_tasks(message: pb.TaskSet) -> list[Task]:
    specs = unpack_specs(message.specs)
    return [unpack_task(task, specs) for task in message.tasks]


@cache
def _message_type(kind: type[object]) -> Any:
    """Return the message type with the dataclass's name, from model.proto or dispatcher.proto."""
    found = getattr(pb, kind.__name__, None)
    return found if found is not None else getattr(dispatcher_pb2, kind.__name__)


@cache
def _codec(kind: Any, leave_out: str = "") -> tuple[_Encode, _Decode]:
    hints = get_type_hints(kind)
    encoders: list[tuple[str, Any, _Encode | None]] = []
    decoders: dict[str, _Decode | None] = {}
    absent: dict[str, Any] = {}
    """The values of absent fields; only those that differ from the dataclass's defaults."""
    for field in dataclasses.fields(kind):
        if field.metadata.get("shared") or field.name == leave_out:
            continue
        encoder, decoders[field.name], empty = _field(hints[field.name])
        is_optional = empty is None  # then False and 0 must be sent, even if they are the default
        default = None if is_optional or field.default is dataclasses.MISSING else field.default
        encoders.append((field.name, default, encoder))
        if empty != (field.default if field.default_factory is dataclasses.MISSING else field.default_factory()):
            absent[field.name] = empty

    def encode_object(value: Any) -> dict[str, Any]:
        arguments = {}
        for name, default, encoder in encoders:
            item = getattr(value, name)
            if not item and (item is None or item == default):
                continue
            arguments[name] = item if encoder is None else encoder(item)
        return arguments

    def decode_object(message: Any, **shared: Any) -> Any:
        arguments = absent | shared
        for descriptor, item in message.ListFields():  # much faster than reading absent fields too
            name = descriptor.name
            if name in decoders:
                decoder = decoders[name]
                arguments[name] = item if decoder is None else decoder(item)
        return kind(**arguments)

    return encode_object, decode_object


def _field(hint: Any) -> tuple[_Encode | None, _Decode | None, Any]:
    """Return a field's encoder, its decoder, and its value if the message lacks the field.

    The encoder and the decoder are None if the value needs no conversion.
    """
    if get_origin(hint) in (Union, types.UnionType):
        (hint,) = (item for item in get_args(hint) if item is not type(None))
        return *_value(hint), None
    if get_origin(hint) is frozendict:
        return dict, _decode_map, frozendict()
    if get_origin(hint) is not tuple:
        return *_value(hint), hint(0) if issubclass(hint, IntEnum) else hint()
    encode_item, decode_item = _value(get_args(hint)[0])
    if encode_item is None or decode_item is None:
        return None, tuple, ()
    return lambda items: list(map(encode_item, items)), lambda items: tuple(map(decode_item, items)), ()


def _decode_map(entries: Mapping[Any, Any]) -> frozendict[Any, Any]:
    return frozendict({key: entries[key] for key in entries})  # faster than passing protobuf's map itself


def _value(hint: Any) -> tuple[_Encode | None, _Decode | None]:
    if dataclasses.is_dataclass(hint):
        kind: Any = hint
        return _codec(kind)
    if isinstance(hint, type) and issubclass(hint, IntEnum):
        return int, cache(hint)
    return None, None
