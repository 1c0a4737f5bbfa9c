"""Converts the arguments and results of control calls to protobuf fields and back.

The type hints of the methods in `api` select the conversion.
"""

from collections.abc import Callable
from dataclasses import is_dataclass
from enum import IntEnum
from functools import partial
from types import NoneType
from typing import Any, NamedTuple, get_args, get_origin

from google.protobuf.message import Message

from core.codec import contents, decode, encode
from core.errors import FailedPrecondition, InvalidArgument
from core.model import Config, ConfigSpec, Secret, SecretOrConfigSpec, SecretSpec, StoreObject
from core.model.secrets_and_configs import SecretOrConfigKey, kind_of, noun_of
from manager.control.api import Filters
from manager.state.store import KINDS, STORED, Kind
from proto import control_pb2 as pb
from proto import store_pb2


class Converter(NamedTuple):
    pack: Callable[[Any], Any]
    """Converts a value to its protobuf form."""
    unpack: Callable[[Any], Any]
    """Converts the protobuf form back. Raises InvalidArgument for an unknown enum value."""


def converter(hint: Any) -> Converter:
    """Return the conversion of values with this type hint."""
    if hint in _SPECIAL:
        return _SPECIAL[hint]
    if get_origin(hint) is list:
        item = converter(get_args(hint)[0])
        return Converter(lambda items: list(map(item.pack, items)), lambda items: list(map(item.unpack, items)))
    if is_dataclass(hint):
        return Converter(contents, _decoder(hint))
    if isinstance(hint, type) and issubclass(hint, IntEnum):
        return Converter(int, partial(_member, hint))
    return Converter(_same, _same)


def result_converter(hint: Any, response: type[Message]) -> Converter:
    """Return the conversion between results with this type hint and messages of the type `response`.

    A dataclass becomes the whole response. Any other result becomes the response's only field.
    """
    if hint is NoneType:
        return Converter(lambda _: response(), lambda _: None)
    if is_dataclass(hint):
        return Converter(encode, _decoder(hint))
    (field,) = response.DESCRIPTOR.fields_by_name
    value = converter(hint)
    return Converter(
        lambda result: response(**{field: value.pack(result)}), lambda found: value.unpack(getattr(found, field))
    )


def _decoder(kind: Any) -> Callable[[Any], Any]:
    return partial(decode, kind)


def _same(value: Any) -> Any:
    return value


def _member(kind: type[IntEnum], number: int) -> IntEnum:
    try:
        return kind(number)
    except ValueError as error:
        raise InvalidArgument(f"malformed {kind.__name__}: {error}") from error


def _pack_filters(filters: Filters) -> dict[str, pb.StringList]:
    return {key: pb.StringList(values=values) for key, values in filters.items()}


def _unpack_filters(filters: Any) -> Filters:
    return {key: tuple(found.values) for key, found in filters.items()}


def _pack_secret_or_config(spec: SecretOrConfigSpec) -> pb.DependencySpec:
    return pb.DependencySpec(**{noun_of(kind_of(spec)): encode(spec)})


def _unpack_secret_or_config(message: pb.DependencySpec) -> SecretOrConfigSpec:
    if message.WhichOneof("spec") == "secret":
        return decode(SecretSpec, message.secret)
    return decode(ConfigSpec, message.config)


def _pack_reference(key: SecretOrConfigKey) -> dict[str, str]:
    kind, ref = key
    return {noun_of(kind): ref}


def _unpack_reference(message: pb.DependencyRef) -> SecretOrConfigKey:
    if message.WhichOneof("ref") == "secret":
        return Secret, message.secret
    return Config, message.config


def _pack_object(item: StoreObject) -> dict[str, Any]:
    return {STORED[type(item)].key: contents(item)}


def _unpack_object(message: store_pb2.Change) -> StoreObject:
    key = message.WhichOneof("object") or ""
    return decode(_unpack_kind(key), getattr(message, key))


def _unpack_kind(key: str) -> Kind:
    if key not in KINDS:
        raise FailedPrecondition("the version of pyswarm on the leader does not have this kind of object: update it")
    return KINDS[key]


_SPECIAL: dict[Any, Converter] = {
    Filters: Converter(_pack_filters, _unpack_filters),
    SecretOrConfigSpec: Converter(_pack_secret_or_config, _unpack_secret_or_config),
    SecretOrConfigKey: Converter(_pack_reference, _unpack_reference),
    StoreObject: Converter(_pack_object, _unpack_object),
    Kind: Converter(lambda kind: STORED[kind].key, _unpack_kind),
}
