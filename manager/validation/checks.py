"""Shared checks of sizes, durations, counts and JSON."""

import json

from core.codec import dump
from core.errors import InvalidArgument, ResourceExhausted
from core.units import format_duration, format_size

MAX_SPEC = 256 << 10
"""The maximum size of a spec in bytes. A change writes up to three specs into a Raft log entry of at most 1 MiB."""


def check_size(spec: object) -> None:
    """Raise ResourceExhausted for a spec above MAX_SPEC, and InvalidArgument for values that cannot be encoded."""
    try:
        size = len(dump(spec))
    except ValueError as error:
        raise InvalidArgument(f"the spec has a number or text that is out of range: {error}") from error
    if size > MAX_SPEC:
        raise ResourceExhausted(
            f"the spec has {format_size(size)}, and the limit is {format_size(MAX_SPEC)}: shorten the spec"
        )


def check_duration(name: str, nanoseconds: int | None, least: int = 0) -> None:
    if nanoseconds is None or nanoseconds >= least:
        return
    if not least:
        raise InvalidArgument(f"{name} cannot be negative")
    raise InvalidArgument(f"{name} must be at least {format_duration(least)}, not {format_duration(nanoseconds)}")


def check_count(name: str, value: int | None) -> None:
    if value is not None and value < 0:
        raise InvalidArgument(f"{name} cannot be negative")


def is_json(data: bytes) -> bool:
    try:
        json.loads(data.decode())
    except ValueError, RecursionError:
        return False
    return True
