"""Calls the functions of Linux's C library that Python lacks."""

import ctypes
import errno
import os
from pathlib import Path

Argument = int | str | Path | bytes | bytearray
"""An int is passed as a `long`. A function can write into a bytearray."""

_library = ctypes.CDLL(None, use_errno=True)


def call(function: str, *arguments: Argument, path: str | Path | None = None) -> int:
    """Return the function's result. If that is negative, raise OSError, which names `path`."""
    result: int = getattr(_library, function)(*map(_converted, arguments))
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number), None if path is None else str(path))
    return result


def _converted(argument: Argument) -> object:
    if isinstance(argument, int):
        return ctypes.c_long(argument)
    if isinstance(argument, bytearray):
        return (ctypes.c_char * len(argument)).from_buffer(argument)
    if isinstance(argument, bytes):
        return argument
    text = os.fsencode(argument)
    if b"\0" in text:  # the function would use only the part before it
        raise OSError(errno.EINVAL, "a path or option cannot contain a null byte")
    return text
