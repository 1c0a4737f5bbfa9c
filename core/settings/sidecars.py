"""The labels `pyswarm.sidecar-*`, which make a service's tasks run beside the tasks of another service."""

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass

from core.errors import InvalidArgument
from core.settings.label_families import InvalidLabel, read_family
from core.settings.labels import STACK
from core.words import shortened

PREFIX = "pyswarm.sidecar"
SIDECAR_OF = "pyswarm.sidecar-of"
SHARES = "pyswarm.sidecar-shares"
NETWORK, PID, IPC, VOLUMES, VOLUMES_READ_ONLY = SHAREABLE = ("network", "pid", "ipc", "volumes", "volumes:ro")
SINCE = 5
"""The first feature level (core.levels) with sidecars."""


@dataclass(frozen=True, slots=True)
class Sidecar:
    main: str
    """The full name of the main service."""
    shares: tuple[str, ...] = ()
    """In the order of SHAREABLE."""


def sidecar_of(labels: Mapping[str, str]) -> Sidecar | None:
    """Return the settings in a service's labels, or None if it has none. Raise InvalidLabel for wrong labels.

    In the stack `shop`, both `web` and `shop_web` name the service `shop_web`.
    """
    values = read_family(labels, PREFIX, {SIDECAR_OF: _name, SHARES: _shares})
    if not values:
        return None
    if SIDECAR_OF not in values:
        raise InvalidLabel(SHARES, f"only a sidecar can share something: name its main service in {SIDECAR_OF}")
    name, stack = values[SIDECAR_OF], labels.get(STACK)
    if stack and not name.lower().startswith(f"{stack.lower()}_"):
        name = f"{stack}_{name}"
    return Sidecar(name, values.get(SHARES, ()))


def valid_sidecar(labels: Mapping[str, str]) -> Sidecar | None:
    """Return the settings, or None if they are absent or wrong. Earlier versions stored any label."""
    if SIDECAR_OF in labels:
        with suppress(InvalidArgument):
            return sidecar_of(labels)
    return None


def _name(text: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9][-_A-Za-z0-9]{0,62}", text):
        raise InvalidArgument(f"{shortened(text, 80)!r} is not the name of a service: name the main service, like web")
    return text


def _shares(text: str) -> tuple[str, ...]:
    words = [word.strip() for word in text.split(",")] if text else []
    for word in words:
        if word not in SHAREABLE:
            raise InvalidArgument(
                f"{shortened(word, 80)!r} cannot be shared: use any of {', '.join(SHAREABLE)}, separated by commas"
            )
    if VOLUMES in words and VOLUMES_READ_ONLY in words:
        raise InvalidArgument(f"use either {VOLUMES} or {VOLUMES_READ_ONLY}")
    return tuple(word for word in SHAREABLE if word in words)
