"""The values of a service's settings as texts."""

import re
import shlex
from collections.abc import Iterator, Mapping

from pyswarm.common.rights import short_value
from pyswarm.common.spec_changes import number_text

_WORD = re.compile(r"(?<=[a-z])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z]{2})|\.")
_SPELLINGS = {"nano cpus": "CPUs", "se linux": "SELinux", "app armor": "AppArmor", "dns config": "DNS", "oom": "OOM"}
_SPELLINGS |= {word: word.upper() for word in ("cpu", "ipc", "pid", "uts")} | {"gpus": "GPUs"}
_SPELLED = re.compile(rf"\b({'|'.join(_SPELLINGS)})\b")
_PAIRS = {"Labels", "Options"}
"""Mappings with keys that users have chosen."""
_COMMANDS = {"Command", "Args", "Test"}


def in_words(path: str) -> str:
    """Return a path of the API's fields in words, such as `update config failure action`."""
    return _SPELLED.sub(lambda found: _SPELLINGS[found[0]], _WORD.sub(" ", path).lower())


def value_lines(name: str, value: object) -> list[str]:
    """Return the value of the field `name` as one line, or as one line for each item of a list."""
    if isinstance(value, list):
        return [shlex.join(value)] if name in _COMMANDS else [_text(name, item) for item in value]
    return [_text(name, value)]


def _text(name: str, value: object) -> str:
    if value is None:
        return "none"
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, int):
        return number_text(name, value)
    if isinstance(value, dict):
        return ", ".join(_phrases(value))
    if isinstance(value, list) and name in _COMMANDS | {"Env"}:  # of a hook
        return shlex.join(value)
    if name == "SecurityOpt":
        return short_value(value)
    if isinstance(value, list):  # options of a tmpfs, each a name with an optional value
        return " ".join("=".join(item) if isinstance(item, list) else str(item) for item in value)
    return str(value)


def _phrases(fields: Mapping[str, object]) -> Iterator[str]:
    """Yield texts such as `target /data` and `read only`, also for the fields of inner objects."""
    for name, value in fields.items():
        if isinstance(value, dict) and name in _PAIRS:
            yield f"{in_words(name)} {shlex.join(f'{key}={item}' for key, item in value.items())}"
        elif isinstance(value, dict):
            yield from (f"driver {text}" if name == "DriverConfig" else text for text in _phrases(value))
        else:
            yield in_words(name) if value is True else f"{in_words(name.removesuffix('Bytes'))} {_text(name, value)}"
