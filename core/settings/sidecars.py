"""The labels `pyswarm.sidecar-*`, which make a service's tasks run beside the tasks of another service."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace

from core.errors import InvalidArgument
from core.settings.label_families import Family, quoted, setting
from core.settings.labels import STACK

SIDECAR_OF = "pyswarm.sidecar-of"
SHARES = "pyswarm.sidecar-shares"
NETWORK, PID, IPC, VOLUMES, VOLUMES_READ_ONLY = SHAREABLE = ("network", "pid", "ipc", "volumes", "volumes:ro")


def _name(text: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9][-_A-Za-z0-9]{0,62}", text):
        raise InvalidArgument(f"{quoted(text)} is not the name of a service: name the main service, like web")
    return text


def _shares(text: str) -> tuple[str, ...]:
    words = [word.strip() for word in text.split(",")] if text else []
    for word in words:
        if word not in SHAREABLE:
            advice = f"use any of {', '.join(SHAREABLE)}, separated by commas"
            raise InvalidArgument(f"{quoted(word)} cannot be shared: {advice}")
    if VOLUMES in words and VOLUMES_READ_ONLY in words:
        raise InvalidArgument(f"use either {VOLUMES} or {VOLUMES_READ_ONLY}")
    return tuple(word for word in SHAREABLE if word in words)


@dataclass(frozen=True, slots=True)
class Sidecar:
    """`main` is the full name of the main service, and `shares` has the order of SHAREABLE."""

    # fmt: off
    main: str = setting(SIDECAR_OF, _name, "service", "Run a task beside each task of this service.",
        key="service")
    shares: tuple[str, ...] = setting(SHARES, _shares, "list",
        "What a sidecar shares with its main task: network, pid, ipc, volumes or volumes:ro.", default="",
        is_list=True)
    # fmt: on


class _SidecarFamily(Family[Sidecar]):
    def read(self, labels: Mapping[str, str]) -> Sidecar | None:
        """In the stack `shop`, both `web` and `shop_web` name the service `shop_web`."""
        sidecar, stack = super().read(labels), labels.get(STACK)
        if sidecar and stack and not sidecar.main.lower().startswith(f"{stack.lower()}_"):
            return replace(sidecar, main=f"{stack}_{sidecar.main}")
        return sidecar


FAMILY: Family[Sidecar] = _SidecarFamily(
    "sidecar-of",
    "pyswarm.sidecar",
    Sidecar,
    missing=(f"only a sidecar can share something: name its main service in {SIDECAR_OF}", ""),
    examples=("--sidecar-of web", "{service: web, shares: [network, volumes]}"),
)
valid_sidecar = FAMILY.valid
