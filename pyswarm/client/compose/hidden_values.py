"""Takes stored values out of the messages about compose files, which end up in the logs of pipelines."""

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager

from core.errors import InvalidArgument, PyswarmError
from pyswarm.client.compose.document import KeyWarning, Place, StackError
from pyswarm.client.compose.interpolation import Use

_WORD = re.compile(r"[^\W_]+")
_DIGIT = re.compile(r"\d")
_NEVER_QUOTED = re.compile(r"x-|services\.[^.]+\.environment\b")
"""No message about another key has the values at these paths."""
_DISTINCT = 6
"""From this length, a message hardly has a value's text by chance, as it has `80` or `true`."""


@contextmanager
def hiding(uses: Sequence[Use]) -> Iterator[None]:
    """Remove the values from the block's error. The block may add to `uses`."""
    try:
        yield
    except PyswarmError as error:
        error.message = _hidden_in_error(error, uses)
        error.args = (error.message,)
        raise
    except OSError as error:
        if (text := _with_names(str(error), _quotable(uses))) == str(error):
            raise
        raise InvalidArgument(text) from None


def hidden_in_warning(warning: str, uses: Sequence[Use]) -> str:
    """Return the warning with `${NAME}` in place of its key's values, and of their long words."""
    if not isinstance(warning, KeyWarning):
        return warning
    own = _uses_at(warning.place, warning.path, uses)
    words = [use._replace(value=word) for use in _quotable(own) for word in _WORD.findall(use.value)]
    long_words = [use for use in words if len(use.value) >= _DISTINCT]
    return KeyWarning(warning.place, warning.path, _with_names(warning.text, [*own, *long_words]))


def _hidden_in_error(error: PyswarmError, uses: Sequence[Use]) -> str:
    quotable = _quotable(uses)
    if not isinstance(error, StackError):
        return _with_names(error.message, quotable)
    own = _uses_at(error.place, error.key, uses)
    key = next((use.path for use in own if _has_part(error.key, use.value)), error.key)
    reason = _with_names(error.reason, [*own, *quotable])
    if revealed := sorted({use.name for use in own if _may_reveal(reason, use)}):
        reason = (
            f"the value is refused. The reason could show the stored {', '.join(revealed)}, so only `pyswarm plan "
            "--show-values` prints it"
        )
    return StackError(error.place, key, reason).message


def _quotable(uses: Iterable[Use]) -> list[Use]:
    """Return the uses whose values are replaced in any error, however short they are."""
    return [use for use in uses if use.value and not _NEVER_QUOTED.match(use.path)]


def _uses_at(place: Place | None, key: str, uses: Iterable[Use]) -> list[Use]:
    """Return the uses in the line, and inside the key, unless that is a whole service or another object."""
    inside = (f"{key}.", f"{key}[") if key.count(".") > 1 else ()
    return [use for use in uses if use.value and (use.place == place or f"{use.path}.".startswith(inside))]


def _with_names(text: str, uses: Iterable[Use]) -> str:
    """Return the text with `${NAME}` in place of each value, also where it has escapes."""
    names = {form: use.name for use in uses for form in (use.value, repr(use.value)[1:-1]) if form in text}
    if not names:
        return text
    forms = "|".join(map(re.escape, sorted(names, key=len, reverse=True)))
    return re.sub(rf"(?<![^\W_])(?:{forms})(?![^\W_])", lambda found: f"${{{names[found[0]]}}}", text)


def _may_reveal(reason: str, use: Use) -> bool:
    """Return whether the reason has a part of the value, or a number that may be converted from it."""
    variable = f"${{{use.name}}}"
    if _has_part(reason.replace(variable, " "), use.value):
        return True
    return variable not in reason and bool(_DIGIT.search(use.value) and _DIGIT.search(reason))


def _has_part(text: str, value: str) -> bool:
    """Return whether the text has a word of the value, or the beginning of a long one."""
    text = text.lower()
    shown = set(_WORD.findall(text))
    words = set(_WORD.findall(value.lower()))
    return any(word[:_DISTINCT] in text if len(word) >= _DISTINCT else word in shown for word in words)
