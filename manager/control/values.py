"""Converts the arguments and results of control calls to messages and back.

A type hint selects the conversion, so a message cannot choose what is built from it. The errors contain no text or
bytes of a value, because values can be secrets.
"""

import dataclasses
from collections.abc import Callable, Mapping, Sequence
from enum import IntEnum
from types import NoneType, UnionType
from typing import Any, NamedTuple, Union, get_args, get_origin, get_type_hints

from core.codec import encode, has_message, load
from core.errors import InvalidArgument
from core.settings.label_families import quoted
from proto.control_pb2 import CallFields, CallValue

_SCALAR_FIELDS = {bool: "flag", float: "real", str: "text", bytes: "data"}


class Converter(NamedTuple):
    write: Callable[[Any, CallValue], None]
    """Stores a value in an empty message. That is usually a part of another message, which saves a copy."""
    read: Callable[[CallValue], Any]
    """Returns the value in a message. Raises InvalidArgument if the message does not fit the type."""


class NamedValues:
    """Converts the arguments of a call, or the fields of a dataclass. `hints` maps their names to their types."""

    def __init__(self, hints: Mapping[str, Any]) -> None:
        self._converters = {name: converter(hint) for name, hint in hints.items()}

    def write(self, values: Mapping[str, Any], message: CallFields) -> None:
        message.SetInParent()
        for name, each in self._converters.items():
            each.write(values[name], message.values[name])

    def read(self, message: CallFields) -> dict[str, Any]:
        """Return the values by name. Raises InvalidArgument if one is unknown, missing or malformed."""
        found = message.values
        for name in found:
            if name not in self._converters:
                raise InvalidArgument(f"{quoted(name)} is unknown")
        values = {}
        for name, each in self._converters.items():
            if name not in found:
                raise InvalidArgument(f"{name} is missing")
            try:
                values[name] = each.read(found[name])
            except InvalidArgument as error:
                raise InvalidArgument(f"{name}: {error.message}") from None
        return values


def converter(hint: Any) -> Converter:
    """Return the conversion of values with this type hint. Raises TypeError if there is none."""
    origin = get_origin(hint)
    parameters = get_args(hint)
    if hint is NoneType:
        return Converter(lambda value, message: None, _read_none)
    if hint in _SCALAR_FIELDS:
        return _scalar(_SCALAR_FIELDS[hint])
    if hint is int or (isinstance(hint, type) and issubclass(hint, IntEnum)):
        return _integer(hint)
    if isinstance(hint, type) and dataclasses.is_dataclass(hint):
        return _model(hint) if has_message(hint) else _record(hint)
    if origin in (list, Sequence):
        return _sequence(list, converter(parameters[0]))
    if origin is tuple and parameters[1:] == (...,):
        return _sequence(tuple, converter(parameters[0]))
    if origin in (dict, Mapping) and parameters[0] is str:
        return _mapping(dict, converter(parameters[1]))
    if origin is frozendict and parameters[0] is str:
        return _mapping(frozendict, converter(parameters[1]))
    alternatives = _alternatives(hint)
    if all(get_origin(each) is type for each in alternatives):
        return _class([kind for each in alternatives for kind in _alternatives(get_args(each)[0])])
    if len(alternatives) > 1 and all(isinstance(each, type) for each in alternatives):
        return _union(alternatives)
    raise TypeError(f"a control call cannot send values of the type {hint}")


def _alternatives(hint: Any) -> tuple[Any, ...]:
    return get_args(hint) if get_origin(hint) in (Union, UnionType) else (hint,)


def _field(message: CallValue, name: str) -> Any:
    """Return a field of the message. Raises InvalidArgument if another field is set."""
    found = message.WhichOneof("kind")
    if found != name:
        raise InvalidArgument(f"expected {name}, got {found or 'nothing'}")
    return getattr(message, name)


def _read_none(message: CallValue) -> None:
    if found := message.WhichOneof("kind"):
        raise InvalidArgument(f"expected nothing, got {found}")


def _scalar(field: str) -> Converter:
    return Converter(lambda value, message: setattr(message, field, value), lambda message: _field(message, field))


def _integer(kind: type[int]) -> Converter:
    def write(value: int, message: CallValue) -> None:
        message.integer = str(int(value))

    def read(message: CallValue) -> int:
        try:
            return kind(int(_field(message, "integer")))
        except ValueError:
            raise InvalidArgument(f"malformed {kind.__name__}") from None

    return Converter(write, read)


def _model(kind: type) -> Converter:
    """Return the conversion of a dataclass that has a message of its own."""

    def write(value: object, message: CallValue) -> None:
        message.model = encode(value).SerializeToString()

    return Converter(write, lambda message: load(kind, _field(message, "model")))


def _record(kind: type) -> Converter:
    """Return the conversion of any other dataclass, field by field."""
    hints = get_type_hints(kind)
    names = [field.name for field in dataclasses.fields(kind)]
    fields = NamedValues({name: hints[name] for name in names})

    def write(value: object, message: CallValue) -> None:
        fields.write({name: getattr(value, name) for name in names}, message.fields)

    return Converter(write, lambda message: kind(**fields.read(_field(message, "fields"))))


def _sequence(kind: Callable[[Any], Any], item: Converter) -> Converter:
    def write(values: Sequence[Any], message: CallValue) -> None:
        message.items.SetInParent()
        for value in values:
            item.write(value, message.items.values.add())

    return Converter(write, lambda message: kind(map(item.read, _field(message, "items").values)))


def _mapping(kind: Callable[[Any], Any], item: Converter) -> Converter:
    def write(values: Mapping[str, Any], message: CallValue) -> None:
        message.fields.SetInParent()
        for key, value in values.items():
            item.write(value, message.fields.values[key])

    def read(message: CallValue) -> Any:
        return kind({key: item.read(value) for key, value in _field(message, "fields").values.items()})

    return Converter(write, read)


def _class(kinds: Sequence[type]) -> Converter:
    """Return the conversion of a value that is itself one of these classes."""
    by_name = {kind.__name__: kind for kind in kinds}

    def write(kind: type, message: CallValue) -> None:
        message.text = kind.__name__

    return Converter(write, lambda message: _alternative(by_name, _field(message, "text")))


def _union(kinds: Sequence[type]) -> Converter:
    """Return the conversion of an instance of one of these classes. It is sent under the name of its class."""
    by_name = {kind.__name__: converter(kind) for kind in kinds}

    def write(value: object, message: CallValue) -> None:
        name = type(value).__name__
        by_name[name].write(value, message.fields.values[name])

    def read(message: CallValue) -> Any:
        found = _field(message, "fields").values
        if len(found) != 1:
            raise InvalidArgument(f"expected one value, got {len(found)}")
        (name,) = found
        return _alternative(by_name, name).read(found[name])

    return Converter(write, read)


def _alternative(by_name: Mapping[str, Any], name: str) -> Any:
    if name not in by_name:
        raise InvalidArgument(f"expected one of the types {', '.join(by_name)}")
    return by_name[name]
