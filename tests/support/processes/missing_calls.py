"""Adds the system calls that released versions need to a Python that was built for an old C library, such as conda's.

It runs at the start of Python, while `core` is the released version's package. So it loads our files by path.
"""

import os
import runpy
import signal
from pathlib import Path

_CORE = Path(__file__).parents[3] / "core"
_memory_files = runpy.run_path(str(_CORE / "memory_files.py"))
_pidfds = runpy.run_path(str(_CORE / "linux/pidfds.py"))
_spawn = os.posix_spawnp


def memfd_create(name, flags=None):
    return _memory_files["create_memory_file"](name)


def pidfd_open(pid, flags=0):
    return _pidfds["open_process"](pid)


def posix_spawn(path, arguments, environment, *, setsid=False, **options):
    if setsid:
        return _spawn("setsid", ["setsid", path, *arguments[1:]], environment, **options)
    return _spawn(path, arguments, environment, **options)


os.MFD_CLOEXEC = 1
os.memfd_create = memfd_create
os.pidfd_open = pidfd_open
os.posix_spawn = os.posix_spawnp = posix_spawn
signal.pidfd_send_signal = _pidfds["send_signal"]
