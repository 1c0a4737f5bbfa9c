"""Runs the gateway like a user who cannot read Python or pyswarm, as if they were installed in /root. Needs no root.

From the moment at which the gateway would change its user, each read of these files fails, and is printed.
"""

import logging
import os
import sys
from pathlib import Path

from pyswarm.gateway.__main__ import main

_FOLDERS = (sys.prefix, sys.base_prefix, str(Path(__file__).parents[3]))


def refuse_reads(event: str, arguments: tuple[object, ...]) -> None:
    if event in ("open", "os.listdir", "os.scandir") and str(arguments[0]).startswith(_FOLDERS):
        if not str(arguments[0]).endswith(".py"):  # a traceback does without its source lines
            print("reads", arguments[0], flush=True)
        raise PermissionError(arguments[0])
    if event == "import" and arguments[0] not in sys.builtin_module_names:
        print("imports", arguments[0], flush=True)
        raise ModuleNotFoundError(arguments[0])


def log_an_error() -> None:
    """Log a traceback with a suggestion, as aiohttp does after a fault in a handler."""
    try:
        os.get_cwd()
    except AttributeError:
        logging.getLogger("pyswarm.gateway.http").exception("a deliberate error")


if __name__ == "__main__":
    os.setgroups = os.setgid = os.setpriority = lambda *_: None
    os.setuid = lambda _: sys.addaudithook(refuse_reads)
    main()
    log_an_error()
