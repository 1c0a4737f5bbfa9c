"""Loads the modules that use the libraries for ACME and DNS, whose memory only managers with ACME should need."""

import asyncio
import sys
from contextlib import suppress
from pathlib import Path

from core.errors import Unavailable
from core.late_imports import import_late
from core.settings.acme import has_consent
from manager.routing.certificates.acme.failure import Cause, Failure
from manager.routing.settings import router_of
from manager.state.store import View

MODULES = ("manager.routing.certificates.acme.authority", "manager.routing.certificates.acme.lookups")
_INTERVAL = 60.0
"""Seconds between two checks for consent."""


def _file_versions() -> list[tuple[int, int]]:
    """Return the inodes and modification times of the modules' files; none if a file is missing."""
    files = (Path(__file__).with_stem(module.rpartition(".")[2]) for module in MODULES)
    try:
        return [(status.st_ino, status.st_mtime_ns) for status in map(Path.stat, files)]
    except OSError:
        return []


_FIRST_VERSIONS = _file_versions()


async def load_libraries() -> None:
    """Import MODULES. Raise Failure if an update has replaced their files, so that the daemon mixes no versions."""
    if any(module not in sys.modules for module in MODULES) and _file_versions() != _FIRST_VERSIONS:
        raise Failure(Cause.CHECK, "pyswarm was updated on the leader while its daemon ran: restart that daemon")
    try:
        for module in MODULES:
            await import_late(module)
    except Unavailable as error:
        raise Failure(Cause.CHECK, error.message) from None


async def load_after_consent(view: View, interval: float = _INTERVAL) -> None:
    """Import MODULES once the user has accepted the terms, so that no later update stops this manager's renewals."""
    while True:
        await asyncio.sleep(interval)
        if has_consent(router_of(view).spec.acme):
            break
    with suppress(Failure):  # each attempt for a certificate reports it
        await load_libraries()
