"""A reader for one JSON object of a request, with Docker's rules.

The case of keys is ignored, null means absent, and the last of several equal keys counts. Unknown keys are ignored, as
in Docker, because some clients repeat the query's parameters in the body. Settings that Docker has but pyswarm does not
support are refused.
"""

from collections.abc import Iterable, Mapping
from enum import IntEnum

from core.errors import InvalidArgument

INT64_MAX = 2**63 - 1
INT32_MAX = 2**31 - 1
UINT64_MAX = 2**64 - 1


class Fields:
    """A JSON object whose values are read by key. `path` is its name in error messages.

    All methods that read a value raise InvalidArgument if it has the wrong type.
    """

    def __init__(self, value: object, path: str = "") -> None:
        if not isinstance(value, dict):
            raise InvalidArgument(f"{path or 'the request body'} must be a JSON object")
        self._path = path
        self._values: dict[str, tuple[str, object]] = {}
        for key, item in value.items():
            self._values[key.lower()] = (key, item)

    def name(self, key: str) -> str:
        """Return the full path of `key`, for error messages."""
        return f"{self._path}.{key}" if self._path else key

    def has(self, key: str) -> bool:
        """Return whether the object has the key with a value other than null."""
        return self._values.get(key.lower(), (key, None))[1] is not None

    def text(self, key: str) -> str:
        value = self._take(key)
        return "" if value is None else _text(value, self.name(key))

    def flag(self, key: str) -> bool:
        return self.maybe_flag(key) or False

    def maybe_flag(self, key: str) -> bool | None:
        value = self._take(key)
        if value is not None and not isinstance(value, bool):
            raise InvalidArgument(f"{self.name(key)} must be true or false")
        return value

    def integer(self, key: str, low: int = 0, high: int = INT64_MAX) -> int:
        value = self.maybe_integer(key, low, high)
        return 0 if value is None else value

    def maybe_integer(self, key: str, low: int = 0, high: int = INT64_MAX) -> int | None:
        """Return a whole number from `low` to `high`, or None if it is absent. Other numbers raise InvalidArgument."""
        value = self._take(key)
        if value is None:
            return None
        if not isinstance(value, int) or isinstance(value, bool):
            raise InvalidArgument(f"{self.name(key)} must be a whole number")
        if value < low == 0:
            raise InvalidArgument(f"{self.name(key)} cannot be negative")
        if not low <= value <= high:
            raise InvalidArgument(f"{self.name(key)} must be between {low} and {high}")
        return value

    def number(self, key: str) -> float:
        value = self._take(key)
        if value is None:
            return 0.0
        if not isinstance(value, int | float) or isinstance(value, bool) or abs(value) > INT64_MAX:
            raise InvalidArgument(f"{self.name(key)} must be a number")
        return float(value)

    def texts(self, key: str) -> tuple[str, ...]:
        return _texts(self._take(key), self.name(key))

    def maybe_texts(self, key: str) -> tuple[str, ...] | None:
        value = self._take(key)
        return None if value is None else _texts(value, self.name(key))

    def text_lists(self, key: str) -> tuple[tuple[str, ...], ...]:
        name = self.name(key)
        return tuple(_texts(item, f"{name}[{position}]") for position, item in enumerate(self.items(key)))

    def labels(self, key: str) -> frozendict[str, str]:
        """Return an object of strings. The case of its keys is kept."""
        value = self._take(key)
        name = self.name(key)
        if value is None:
            return frozendict()
        if not isinstance(value, dict):
            raise InvalidArgument(f"{name} must be a JSON object")
        return frozendict({_text(label, name): _text(item, f"{name}.{label}") for label, item in value.items()})

    def choice[E: IntEnum](self, key: str, choices: Mapping[str, E], default: E) -> E:
        """Return the choice that the request names. Return `default` if the value is absent or empty."""
        text = self.text(key)
        if not text:
            return default
        found = choices.get(text.lower())
        if found is None:
            raise InvalidArgument(f"{self.name(key)}: {text!r} is not supported; valid values: {', '.join(choices)}")
        return found

    def child(self, key: str) -> Fields | None:
        value = self._take(key)
        return None if value is None else Fields(value, self.name(key))

    def children(self, key: str) -> list[Fields]:
        name = self.name(key)
        return [Fields(item, f"{name}[{position}]") for position, item in enumerate(self.items(key))]

    def refuse(self, *keys: str) -> None:
        """Raise InvalidArgument if one of `keys` is set, because pyswarm does not support them."""
        for key in keys:
            if not is_zero(self._take(key)):
                raise InvalidArgument(f"{self.name(key)} is not supported by pyswarm yet")

    def refuse_others(self, but: Iterable[str] = (), *, even_zero: bool = False) -> None:
        """Raise InvalidArgument if a key is set that was not read and is not in `but`.

        Use this only for calls that Docker's API does not have. With `even_zero`, false, 0 and empty values count too.
        """
        allowed = {key.lower() for key in but}
        for key, value in self._values.values():
            if key.lower() not in allowed and (value is not None if even_zero else not is_zero(value)):
                raise InvalidArgument(f"{self.name(key)} is not a key of this request: check its spelling")

    def value(self, key: str) -> object:
        return self._take(key)

    def items(self, key: str) -> list[object]:
        return _list(self._take(key), self.name(key))

    def _take(self, key: str) -> object:
        return self._values.pop(key.lower(), (key, None))[1]


def is_zero(value: object) -> bool:
    """Return whether `value` is null, false, 0, "", [] or an object of only such values."""
    if isinstance(value, dict):
        return all(is_zero(item) for item in value.values())
    return not value


def _list(value: object, name: str) -> list[object]:
    if value is None:
        return []
    if not isinstance(value, list):
        raise InvalidArgument(f"{name} must be a list")
    return value


def _texts(value: object, name: str) -> tuple[str, ...]:
    return tuple(_text(item, f"{name}[{position}]") for position, item in enumerate(_list(value, name)))


def _text(value: object, name: str) -> str:
    if not isinstance(value, str):
        raise InvalidArgument(f"{name} must be a string")
    try:
        value.encode()
    except UnicodeEncodeError:
        raise InvalidArgument(f"{name} is not valid Unicode") from None
    return value
