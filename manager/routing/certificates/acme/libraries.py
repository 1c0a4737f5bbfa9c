"""Loads the modules that use the libraries for ACME and DNS, whose memory only managers with ACME should need."""

from core.errors import Unavailable
from core.late_imports import import_late
from manager.routing.certificates.acme.failure import Cause, Failure

MODULES = ("manager.routing.certificates.acme.authority", "manager.routing.certificates.acme.lookups")


async def load_libraries() -> None:
    """Import MODULES. Raises Failure."""
    try:
        for module in MODULES:
            await import_late(module)
    except Unavailable as error:
        raise Failure(Cause.CHECK, error.message) from None
