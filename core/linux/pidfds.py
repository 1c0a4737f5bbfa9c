"""System calls on pidfds: descriptors that refer to one process, even after its ID has been reused.

Python lacks pidfd_getfd, and builds for an old C library, such as conda's, lack all three. Each raises OSError.
"""

from core import libc

# These numbers are the same on all of Linux's architectures that Docker supports.
_SEND_SIGNAL = 424
_OPEN = 434
_GETFD = 438


def open_process(pid: int) -> int:
    """Return a pidfd, which becomes readable when the process ends. Raises ProcessLookupError if there is none."""
    return libc.call("syscall", _OPEN, pid, 0)


def send_signal(pidfd: int, number: int) -> None:
    """Send a signal to the process. Raises ProcessLookupError if it no longer exists."""
    libc.call("syscall", _SEND_SIGNAL, pidfd, number, 0, 0)


def duplicate_file(pidfd: int, descriptor: int) -> int:
    """Return a duplicate of one of the process's file descriptors."""
    return libc.call("syscall", _GETFD, pidfd, descriptor, 0)
