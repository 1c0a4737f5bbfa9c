"""Finds the unlock key of a manager's log. After an interrupted change of the key, several keys are possible."""

from collections.abc import Callable, Sequence

from raft import Locked


def with_log_key[T](keys: Sequence[bytes], use: Callable[[bytes], T]) -> T:
    """Return the result of `use` for the first of `keys` that opens the log. Raises Locked if no key opens it."""
    for key in keys[:-1]:
        try:
            return use(key)
        except Locked:
            continue
    return use(keys[-1])
