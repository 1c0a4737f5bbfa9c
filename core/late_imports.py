"""Imports modules that a process does not need at its start."""

import asyncio
import sys
from concurrent.futures import ThreadPoolExecutor
from importlib import import_module
from types import ModuleType

from core.errors import Unavailable

_THREAD = ThreadPoolExecutor(1, "imports")
"""One thread for all late imports: if several threads import modules that need each other, Python raises an error."""


async def import_late(module: str) -> ModuleType:
    """Import a module in another thread, because an import on the event loop could delay heartbeats.

    Raises Unavailable if the import fails.
    """
    try:
        return await asyncio.get_running_loop().run_in_executor(_THREAD, import_module, module)
    except Exception as error:
        raise Unavailable(
            f"cannot load the module {module}: {error!r}. If pyswarm was updated, restart the daemon"
        ) from error


def resolve_lazy_imports() -> None:
    """Run the lazy imports of all loaded modules, and of the modules that these load."""
    visited: set[str] = set()
    while names := sys.modules.keys() - visited:
        for name in names:
            module = sys.modules[name]
            for key, value in list(getattr(module, "__dict__", {}).items()):
                if type(value).__name__ == "lazy_import":
                    getattr(module, key)
        visited |= names
