"""Confines rsync, which runs as root on files that containers control. Use this only in a child of worker.bulk.

The sending rsync has its own root folder, with only the system's programs and the source, all read-only. It connects to
a port on the child's own loopback interface. The receiving rsync is a daemon that changes its root to the destination.
"""

import fcntl
import socket
import struct
from pathlib import Path

from core.linux.mounts import BIND, NO_DEVICES, READ_ONLY, REMOUNT, mount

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
_SET_INTERFACE_FLAGS, _UP = 0x8914, 1


def prepare() -> None:
    mount("tmpfs", SCRATCH, "tmpfs")


def add_source(folder: Path) -> socket.socket:
    """Mount `folder` at SOURCE. Return the listening socket to which the sender connects."""
    _bind(folder, SOURCE, READ_ONLY)
    for name in _PROGRAMS:
        if (programs := Path("/", name)).is_dir():
            _bind(programs, SENDER_ROOT / name, READ_ONLY)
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
    mount(folder, target, flags=BIND)
    mount(folder, target, flags=BIND | REMOUNT | NO_DEVICES | flags)
