"""Confines rsync, which runs as root on files that containers control. Use this only in a child of worker.bulk.

The sending rsync has its own root folder, with only the system's programs and the source, all read-only. It connects to
a port on the child's own loopback interface. The receiving rsync is a daemon that changes its root to the destination.
"""

import ctypes
import fcntl
import os
import socket
import struct
from pathlib import Path

from worker.volumes.rsync_files import check_call

SCRATCH = Path("/sys")
"""A tmpfs covers this folder in the child's mount namespace. Every host has it, and the child needs nothing in it."""
SENDER_ROOT = SCRATCH / "sender"
SOURCE = SENDER_ROOT / "source"
RECEIVER_LOG = SCRATCH / "rsyncd.log"
MODULE = "data"

_DESTINATION = SCRATCH / "destination"
_CONFIG = SCRATCH / "rsyncd.conf"
_SETTINGS = f"""\
log file = {RECEIVER_LOG}
reverse lookup = no
[{MODULE}]
path = {_DESTINATION}
use chroot = yes
uid = 0
gid = 0
numeric ids = yes
munge symlinks = no
read only = no
write only = yes
"""
RECEIVER = ("rsync", "--server", "--daemon", f"--config={_CONFIG}", ".")
SENDER = ("unshare", f"--root={SENDER_ROOT}", "--wd=/", "rsync")

_PROGRAMS = ("usr", "bin", "sbin", "lib", "lib64")
_READ_ONLY, _NO_DEVICES, _REMOUNT, _BIND = 1, 4, 32, 4096
_SET_INTERFACE_FLAGS, _UP = 0x8914, 1

_libc = ctypes.CDLL(None, use_errno=True)


def prepare() -> None:
    _mount(Path("tmpfs"), SCRATCH, 0, b"tmpfs")


def add_source(folder: Path) -> socket.socket:
    """Mount `folder` at SOURCE. Return the listening socket to which the sender connects."""
    _bind(folder, SOURCE, _READ_ONLY)
    for name in _PROGRAMS:
        if (programs := Path("/", name)).is_dir():
            _bind(programs, SENDER_ROOT / name, _READ_ONLY)
    listener = socket.socket(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    fcntl.ioctl(listener, _SET_INTERFACE_FLAGS, struct.pack("16sH22x", b"lo", _UP))
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    listener.bind(("127.0.0.1", 0))
    listener.listen()
    return listener


def add_destination(folder: Path) -> None:
    _bind(folder, _DESTINATION, 0)
    _CONFIG.write_text(_SETTINGS)


def _bind(folder: Path, target: Path, flags: int) -> None:
    target.mkdir(parents=True)
    _mount(folder, target, _BIND)
    _mount(folder, target, _BIND | _REMOUNT | _NO_DEVICES | flags)


def _mount(source: Path, target: Path, flags: int, kind: bytes | None = None) -> None:
    check_call(_libc.mount(os.fsencode(source), os.fsencode(target), kind, ctypes.c_ulong(flags), None), source)
