"""The responses that a command need not ask for again."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import NamedTuple


class Response(NamedTuple):
    status: int
    headers: Mapping[str, str]
    """The names are in lower case."""
    body: bytes

    def header(self, name: str) -> str | None:
        return self.headers.get(name.lower())


Key = tuple[str, object, str]
"""A request's path with the query, its body, and its credentials for a registry."""


def response_of(status: int, headers: Mapping[str, str], body: bytes) -> Response:
    return Response(status, {name.lower(): value for name, value in headers.items()}, body)


class Remembered:
    """Keeps responses only during a block of `keeping`. Threads may share it."""

    def __init__(self) -> None:
        self.is_on = False
        self._responses: dict[Key, Response] = {}

    @contextmanager
    def keeping(self) -> Iterator[None]:
        was_on, self.is_on = self.is_on, True
        try:
            yield
        finally:
            self.is_on = was_on
            self.forget()

    def find(self, key: Key) -> Response | None:
        return self._responses.get(key)

    def add(self, key: Key, response: Response) -> None:
        if self.is_on:
            self._responses[key] = response

    def forget(self) -> None:
        self._responses.clear()
