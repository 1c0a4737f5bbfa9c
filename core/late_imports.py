"""Imports modules that a process does not need at its start.

A `lazy import` runs at the first use of its name, and would block the event loop meanwhile. So the daemon awaits
`import_late` before that use.
"""

import asyncio
import sys
from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor
from importlib import import_module
from types import LazyImportType, ModuleType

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


def resolve_lazy_imports(module: ModuleType) -> None:
    """Run the lazy imports of a module."""
    for name, value in list(vars(module).items()):
        if type(value) is LazyImportType:
            getattr(module, name)


def resolve_all_lazy_imports(skipped: Collection[str] = ()) -> None:
    """Run the lazy imports of all loaded modules, and of the modules that these load, except in `skipped`."""
    visited = set(skipped)
    while names := sys.modules.keys() - visited:
        for name in names:
            if isinstance(module := sys.modules[name], ModuleType):
                resolve_lazy_imports(module)
        visited |= names
