"""Values that many objects have in common, written as Go writes them in JSON."""

from collections.abc import Mapping
from datetime import datetime, timedelta
from functools import lru_cache
from typing import Any

from core.model import Meta
from pyswarm.common import api

Json = dict[str, Any]
"""An object without a shape in `api`, such as one that the daemon exchanges with an engine."""
ZERO_TIME = "0001-01-01T00:00:00Z"
_EPOCH = datetime(1970, 1, 1)


def sorted_by_key(values: Mapping[str, str]) -> dict[str, str]:
    """Return labels or options sorted by key, like a map in Go's JSON."""
    return dict(sorted(values.items()))


def show_meta(object_id: str, meta: Meta) -> api.Meta:
    """Return the fields that all objects have."""
    return {
        "ID": object_id,
        "Version": {"Index": meta.version},
        "CreatedAt": show_time(meta.created_at),
        "UpdatedAt": show_time(meta.updated_at),
    }


def show_time(nanoseconds: int) -> str:
    """Return a time like `2026-11-21T07:06:20.45637531Z`, without trailing zeros; for 0, Go's zero time."""
    if nanoseconds == 0:
        return ZERO_TIME
    seconds, fraction = divmod(nanoseconds, 10**9)
    digits = f".{fraction:09d}".rstrip("0") if fraction else ""
    return f"{_whole_seconds(seconds)}{digits}Z"


def optional_time(nanoseconds: int) -> str:
    """Return the same as `show_time`, but for 0 an empty text, which `omit_zero` leaves out."""
    return show_time(nanoseconds) if nanoseconds else ""


def show_log_time(nanoseconds: int) -> str:
    """Return a time like `2026-11-21T07:06:20.456375310Z`, always with nine digits, so that log lines align."""
    seconds, fraction = divmod(nanoseconds, 10**9)
    return f"{_whole_seconds(seconds)}.{fraction:09d}Z"


@lru_cache(maxsize=4096)
def _whole_seconds(seconds: int) -> str:
    return (_EPOCH + timedelta(seconds=seconds)).isoformat()
