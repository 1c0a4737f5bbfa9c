"""Finds the options in a service's spec (the API's JSON) that weaken the isolation of its containers."""

import re
import shlex
from collections.abc import Iterator

from core.settings.run_options import OPTIONS
from pyswarm.common import api


def gained_rights(current: api.ServiceSpec | None, desired: api.ServiceSpec) -> list[str]:
    """Return texts such as `pid: host` for the rights that only `desired` has. `current` is None for a new service."""
    before = set(_rights(current)) if current else set()
    return [text for text, value in _rights(desired) if (text, value) not in before]


def short_value(value: object) -> str:
    """Return the value of an option, or an item of its list, as a text without the content of a seccomp profile."""
    if isinstance(value, dict):
        details = [f"as {value['User']}" if value.get("User") else "", "privileged" if value.get("Privileged") else ""]
        return shlex.join(value["Command"]) + "".join(f" ({text})" for text in details if text)
    text = str(value).lower() if isinstance(value, bool) else str(value)
    return f"seccomp=(a profile of {len(text) - len('seccomp=')} bytes)" if text.startswith("seccomp={") else text


def _rights(spec: api.ServiceSpec) -> Iterator[tuple[str, str]]:
    """Yield the text and the complete value of each right."""
    options = spec["TaskTemplate"]["ContainerSpec"].get("RunOptions") or {}
    for option in OPTIONS:
        value = options.get(option.field)
        for item in value if isinstance(value, list) else filter(None, [value]):
            if isinstance(item, dict):
                is_right = bool(item.get("Privileged"))
            else:
                is_right = bool(option.right and re.fullmatch(option.right, str(item), re.DOTALL))
            if is_right:
                yield f"{option.name}: {short_value(item)}", item if isinstance(item, str) else ""
