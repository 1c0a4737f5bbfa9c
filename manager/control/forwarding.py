"""Describes how control calls are retried, forwarded and answered. manager.control.calls lists all calls."""

from collections.abc import Callable, Coroutine
from enum import Enum
from functools import cached_property
from inspect import Signature, signature
from typing import Any, Concatenate, Generic, ParamSpec, Protocol, TypeVar, get_type_hints

from google.protobuf.message import Message

from core.errors import NoQuorum, NotLeader, Unavailable, UnknownOutcome
from core.model.secrets_and_configs import SecretOrConfigKey, SecretOrConfigKind
from manager.control.messages import Converter, converter, result_converter

P = ParamSpec("P")
T = TypeVar("T")


class NotConnected(Unavailable):
    """The leader could not be reached, so the call was not sent."""


class Retry(Enum):
    """The errors after which a call is made again."""

    READ = (Unavailable,)
    WRITE = (NotLeader, NoQuorum, NotConnected)
    """Only errors that prove that nothing was changed."""
    REPEATABLE_WRITE = (Unavailable, UnknownOutcome)
    """For writes with a request id, which take effect only once even if they are repeated."""


class Forwarder(Protocol):
    """An object whose methods are `Call`s."""

    async def forward(self, call: "Call[P, T]", *args: P.args, **kwargs: P.kwargs) -> T:
        """Make `call` and return its result."""
        ...


class Call(Generic[P, T]):
    """Adds a method to a `Forwarder`.

    The added method takes the same arguments as the API method `method`, and passes them to `forward`.
    """

    def __init__(self, method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]], retry: Retry) -> None:
        self.method = method
        self.name = method.__name__
        self.retry = retry

    def __get__(self, forwarder: Forwarder, owner: type) -> Callable[P, Coroutine[Any, Any, T]]:
        def forward(*args: P.args, **kwargs: P.kwargs) -> Coroutine[Any, Any, T]:
            return forwarder.forward(self, *args, **kwargs)

        return forward

    def run(self, control: object, *args: P.args, **kwargs: P.kwargs) -> Coroutine[Any, Any, T]:
        """Call the method of `control` that has the same name as this call."""
        method: Callable[P, Coroutine[Any, Any, T]] = getattr(control, self.name)
        return method(*args, **kwargs)


class LeaderCall(Call[P, T]):
    """A call that only the leader can answer, with the types of its request and its response.

    An argument is sent as the request's field of the same name. If there is no such field, the argument's own fields
    become fields of the request.
    """

    def __init__(
        self,
        method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]],
        retry: Retry,
        request: type[Message],
        response: type[Message],
        rpc: str = "",
        **constants: bool,
    ) -> None:
        """`rpc` defaults to the method's name. `constants` are request fields that distinguish several calls with the
        same RPC."""
        super().__init__(method, retry)
        self.rpc = rpc or self.name.title().replace("_", "")
        self.request_type = request
        self.response_type = response
        self._constants = constants

    def request(self, *args: P.args, **kwargs: P.kwargs) -> Message:
        bound = self._signature.bind(None, *args, **kwargs)
        arguments = {name: value for name, value in bound.arguments.items() if name != "self"}
        if "of" in self._converters:
            arguments["of"] = (arguments.pop("kind"), arguments.pop("ref"))
        fields: dict[str, Any] = dict(self._constants)
        for name, value in arguments.items():
            packed = self._converters[name].pack(value)
            fields.update({name: packed} if self._has_field(name) else packed)
        return self.request_type(**fields)

    def arguments(self, request: Message) -> dict[str, Any]:
        """Return the arguments in `request`. Raises InvalidArgument for enum values unknown to this version."""
        arguments = {
            name: each.unpack(getattr(request, name) if self._has_field(name) else request)
            for name, each in self._converters.items()
        }
        if "of" in arguments:
            arguments["kind"], arguments["ref"] = arguments.pop("of")
        return arguments

    def matches(self, request: Message) -> bool:
        return all(getattr(request, name) == value for name, value in self._constants.items())

    def respond(self, result: T) -> Message:
        response: Message = self._result.pack(result)
        return response

    def result(self, response: Message) -> T:
        result: T = self._result.unpack(response)
        return result

    @cached_property
    def _signature(self) -> Signature:
        return signature(self.method)

    @cached_property
    def _converters(self) -> dict[str, Converter]:
        """The conversion of each argument. `kind` and `ref` of a secret or config are sent as one field, `of`."""
        hints = get_type_hints(self.method)
        del hints["return"]
        if hints.get("kind") == SecretOrConfigKind:
            del hints["kind"], hints["ref"]
            hints["of"] = SecretOrConfigKey
        return {name: converter(hint) for name, hint in hints.items()}

    @cached_property
    def _result(self) -> Converter:
        return result_converter(get_type_hints(self.method)["return"], self.response_type)

    def _has_field(self, name: str) -> bool:
        return name in self.request_type.DESCRIPTOR.fields_by_name
