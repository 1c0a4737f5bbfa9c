"""The command `pyswarm`, also as `python -m pyswarm_orchestrator`."""

from pyswarm.__main__ import main

__all__ = ["main"]

if __name__ == "__main__":
    main()
