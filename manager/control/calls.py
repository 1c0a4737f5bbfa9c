"""The calls that managers forward to the leader, with their encoding. They are derived from `LeaderApi`."""

from collections.abc import Callable, Mapping
from inspect import iscoroutinefunction, signature
from typing import Any, get_type_hints

from core.codec import parse
from core.errors import InvalidArgument
from manager.control.api import LeaderApi
from manager.control.values import NamedValues, converter
from proto import control_pb2 as pb


def calls_of(api: type) -> dict[str, Callable[..., Any]]:
    """Return the methods that a class of `api` adds, by name, except those that return streams."""
    return {name: method for name, method in vars(api).items() if iscoroutinefunction(method)}


class Arguments:
    """Serializes and parses the arguments of a method."""

    def __init__(self, method: Callable[..., Any]) -> None:
        self.name = method.__name__
        self._signature = signature(method)
        hints = get_type_hints(method)
        del hints["return"]
        self._values = NamedValues(hints)

    def dump(self, *args: Any, **kwargs: Any) -> bytes:
        bound = self._signature.bind(None, *args, **kwargs)
        bound.apply_defaults()
        message = pb.CallFields()
        self._values.write(bound.arguments, message)
        return message.SerializeToString()

    def load(self, data: bytes) -> dict[str, Any]:
        """Return the arguments by name. Raises InvalidArgument if they do not fit the method's signature."""
        try:
            return self._values.read(parse(pb.CallFields, data))
        except InvalidArgument as error:
            raise InvalidArgument(f"wrong arguments for {self.name}: {error.message}") from None


class LeaderCall:
    """The encoding of a method's arguments and of its result."""

    def __init__(self, method: Callable[..., Any]) -> None:
        self.arguments = Arguments(method)
        self.result = converter(get_type_hints(method)["return"])


LEADER_CALLS: Mapping[str, LeaderCall] = {name: LeaderCall(method) for name, method in calls_of(LeaderApi).items()}
"""The leader refuses all other names."""
LOG_ARGUMENTS = Arguments(LeaderApi.logs)
