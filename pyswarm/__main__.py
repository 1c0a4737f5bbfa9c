"""The command `pyswarm`."""

import gc
from typing import NoReturn

_COLLECTION_THRESHOLD = 200_000


def main() -> NoReturn:
    """Run the command, and exit with its exit code."""
    # Garbage collections during the imports and at the exit would take a fifth of the time of a short command.
    gc.set_threshold(_COLLECTION_THRESHOLD)
    from pyswarm.cli.main import main as run

    try:
        run()
    finally:
        gc.freeze()


if __name__ == "__main__":
    main()
