"""The command `pyswarm`."""

import gc
import sys
from typing import NoReturn

from pyswarm_orchestrator import PACKAGES
lazy from core.annotations import free_annotations
lazy from pyswarm.cli.main import main as run

_COLLECTION_THRESHOLD = 200_000
_LAZY_IMPORTERS = {*PACKAGES, "click", *sys.stdlib_module_names} - {"proto"}
"""The packages whose imports are lazy. Generated code and other libraries may import a module for its side effect."""


def use_lazy_imports() -> None:
    """Load each module only at the first use of one of its names. A command needs less than half of its imports."""
    sys.set_lazy_imports_filter(_is_lazy)
    sys.set_lazy_imports("all")


def _is_lazy(importer: str | None, _imported: str, _names: tuple[str, ...] | None) -> bool:
    return (importer or "").partition(".")[0] in _LAZY_IMPORTERS


def prepare_daemon_imports() -> None:
    """Let imports use less memory. They are not lazy, because that would block the daemon's event loop."""
    free_annotations(kept=["manager.control.api"])  # calls are encoded by the types of their parameters


def main() -> NoReturn:
    """Run the command, and exit with its exit code."""
    # Garbage collections during the imports and at the exit would take a fifth of the time of a short command.
    gc.set_threshold(_COLLECTION_THRESHOLD)
    if "daemon" in sys.argv:
        prepare_daemon_imports()
    else:
        use_lazy_imports()
    try:
        run()
    finally:
        gc.freeze()


if __name__ == "__main__":
    main()
