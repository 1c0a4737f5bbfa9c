"""Runs nftables commands in this process. Starting a process for each change would take 20 to 60 ms."""

import ctypes
import os
import re
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import cached_property
from pathlib import Path

from core.errors import FailedPrecondition, Unavailable
from core.linux.filter_events import FilterEvents

_LIBRARY = "libnftables.so.1"
_LOCK = threading.Lock()
"""One for the whole process: all contexts of the library share a list of interfaces, which each command frees."""
_SELECT_LIMIT = 1024
"""The library calls select(), and aborts the process if its socket's descriptor is not below this number."""
_PLACEHOLDER = os.open(os.devnull, os.O_RDONLY)
_LOW_DESCRIPTOR = os.dup(_PLACEHOLDER)
"""Reserved at the import, while the process has few descriptors."""


class Nftables:
    """Runs nftables commands in the network namespace of the thread that creates this object.

    Raises Unavailable if libnftables is not installed.
    """

    def __init__(self) -> None:
        try:
            library = ctypes.CDLL(_LIBRARY)
        except OSError as error:
            raise Unavailable(f"cannot load {_LIBRARY} ({error}): install the package libnftables1") from error
        library.nft_ctx_new.restype = ctypes.c_void_p
        library.nft_ctx_new.argtypes = [ctypes.c_uint32]
        library.nft_run_cmd_from_buffer.argtypes = [ctypes.c_void_p, ctypes.c_char_p]
        for name in ("nft_ctx_free", "nft_ctx_buffer_output", "nft_ctx_buffer_error"):
            getattr(library, name).argtypes = [ctypes.c_void_p]
        for name in ("nft_ctx_get_output_buffer", "nft_ctx_get_error_buffer"):
            getattr(library, name).argtypes = [ctypes.c_void_p]
            getattr(library, name).restype = ctypes.c_char_p
        self._library = library
        with _LOCK:
            self._context = library.nft_ctx_new(0)
        if not self._context:
            raise Unavailable("cannot open a connection to nftables: the daemon needs the capability NET_ADMIN")
        self._may_have_high_descriptor = _descriptor_table_size() > _SELECT_LIMIT
        library.nft_ctx_buffer_output(self._context)
        library.nft_ctx_buffer_error(self._context)

    def run(self, commands: str) -> str:
        """Run `commands` in one transaction and return their output.

        Raises FailedPrecondition after `close`, or with the kernel's message if a command fails. Then none of the
        commands has an effect.
        """
        with _LOCK:
            if self._context is None:  # libnftables would crash
                raise FailedPrecondition("the connection to nftables is closed")
            with self._on_low_descriptor():
                failed = self._library.nft_run_cmd_from_buffer(self._context, commands.encode())
            # Read both buffers after each run, because only reading empties them.
            output: str = self._library.nft_ctx_get_output_buffer(self._context).decode()
            error: str = self._library.nft_ctx_get_error_buffer(self._context).decode().strip()
        if failed:
            raise FailedPrecondition(f"nftables: {error or 'unknown error'}")
        return output

    @contextmanager
    def _on_low_descriptor(self) -> Iterator[None]:
        """Let the library use its socket through a descriptor that select() accepts."""
        if not self._may_have_high_descriptor:  # most processes need not rely on the library's private structures
            yield
            return
        # `struct nft_ctx` begins with a pointer to `struct mnl_socket`, which begins with the descriptor.
        descriptor = ctypes.POINTER(ctypes.c_int).from_address(self._context).contents
        own = descriptor.value
        descriptor.value = os.dup2(own, _LOW_DESCRIPTOR, inheritable=False)
        try:
            yield
        finally:
            descriptor.value = own
            os.dup2(_PLACEHOLDER, _LOW_DESCRIPTOR, inheritable=False)

    @cached_property
    def sender(self) -> int:
        """The sender of this object's changes in the kernel's events. Raises FailedPrecondition and OSError."""
        # libnftables does not expose its socket, so make a change and read its event.
        table = f"inet pyswarm_probe_{id(self):x}"
        with closing(FilterEvents()) as events:
            self.run(f"add table {table}\ndelete table {table}")
            for change in events.changes():
                if change.table == table:
                    return change.sender
        raise FailedPrecondition("nftables has sent no event for a change")

    def close(self) -> None:
        with _LOCK:
            if self._context:
                self._library.nft_ctx_free(self._context)
                self._context = None


def _descriptor_table_size() -> int:
    """Return a number above each descriptor that this process has had so far."""
    [size] = re.findall(rb"^FDSize:\s*(\d+)", Path("/proc/self/status").read_bytes(), re.MULTILINE)
    return int(size)
