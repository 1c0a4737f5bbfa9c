"""`dying_daemon.py NUMBER ARGUMENTS...` runs `pyswarm ARGUMENTS...`, and kills it just before a step with a container.

The steps are the changes of files of containers and the starts of their programs. NUMBER counts them from 1. The name
of the step is written to `LAST_STEP`.
"""

import os
import signal
import sys
from itertools import count
from pathlib import Path
from typing import Any

from pyswarm.cli.main import main

LAST_STEP = "/run/last-step"
_CHANGES = ("os.mkdir", "os.rename", "os.remove", "os.rmdir", "subprocess.Popen")


def die_before(number: int) -> None:
    steps = count(1)

    def audit(event: str, arguments: tuple[Any, ...]) -> None:
        if event == "os.remove" and not os.path.lexists(arguments[0]):
            return
        if event in _CHANGES and is_about_container(text := str(arguments[:2])) and next(steps) == number:
            Path(LAST_STEP).write_text(f"{event} {text}")
            os.kill(os.getpid(), signal.SIGKILL)

    sys.addaudithook(audit)


def is_about_container(text: str) -> bool:
    return "/native/containers/" in text or "'start'" in text or "/sys/fs/cgroup/memory/" in text


if __name__ == "__main__":
    die_before(int(sys.argv.pop(1)))
    main()
