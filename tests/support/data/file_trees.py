"""Folders with every kind of file and attribute, and their complete description for comparisons."""

import hashlib
import mmap
import os
import random
import stat
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

MEGABYTE = 1024 * 1024
ODD_NAMES = (b"#hash", b";semicolon", b"-dash", b"new\nline", b"\xff\xfe", b"a b*[c]\\d", b"$(id)")


def fill(folder: Path) -> None:
    """Create files with owners, ACLs, xattrs, capabilities, hard links, holes and unusual names."""
    (folder / "sub/empty").mkdir(parents=True)
    for name in (b"plain", b"program", b"sub/linked", *ODD_NAMES):
        (folder / os.fsdecode(name)).write_bytes(random.randbytes(5000))
    os.link(folder / "sub/linked", folder / "link")
    with (folder / "holes").open("wb") as file:
        file.seek(20 * MEGABYTE)
        file.write(b"end")
    (folder / "absolute").symlink_to("/etc/passwd")
    (folder / "relative").symlink_to("../../outside")
    os.mkfifo(folder / "fifo")
    os.mknod(folder / "socket", stat.S_IFSOCK | 0o600)
    for name in (".", "plain", "program", "absolute"):
        os.lchown(folder / name, 1234, 5678)
    (folder / "program").chmod(0o4750)
    os.setxattr(folder / "plain", "trusted.note", b"\x00value")
    subprocess.run(["setfacl", "-m", "u:4321:rw,d:g:4322:r", folder / "sub"], check=True)
    add_capability(folder / "program")


def add_capability(path: Path) -> None:
    subprocess.run(["setcap", "cap_net_bind_service=ep", path], check=True)


def describe(folder: Path) -> dict[str, object]:
    """Return all that a copy must keep, by relative path."""
    paths = sorted([folder, *folder.rglob("*")])
    first_names: dict[int, str] = {}
    found: dict[str, object] = {}
    for path in paths:
        name, status = str(path.relative_to(folder)), path.lstat()
        content: object = os.readlink(path) if path.is_symlink() else None
        if stat.S_ISREG(status.st_mode):
            has_holes = status.st_blocks * 512 < status.st_size // 2
            content = (hashlib.sha256(path.read_bytes()).hexdigest(), has_holes)
        keys = os.listxattr(path, follow_symlinks=False)
        attributes = {key: os.getxattr(path, key, follow_symlinks=False) for key in keys}
        owner = (status.st_uid, status.st_gid)
        same_as = first_names.setdefault(status.st_ino, name)
        found[name] = (oct(status.st_mode), owner, status.st_mtime_ns, attributes, same_as, content)
    return found


def overwrite_secretly(path: Path) -> None:
    """Change the first bytes of a file, but neither its size nor its modification time."""
    before = path.stat()
    with path.open("r+b") as file:
        file.write(random.randbytes(16))
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


@contextmanager
def mapped(path: Path) -> Iterator[mmap.mmap]:
    """Map the file, and write to its first page. Further writes to this page cause no page fault."""
    with path.open("r+b") as file, mmap.mmap(file.fileno(), 0) as memory:
        memory[:5] = b"early"
        yield memory


@contextmanager
def mounted(folder: Path, kind: str, megabytes: int) -> Iterator[Path]:
    """Mount a new tmpfs, ext4 or XFS filesystem at `folder`."""
    folder.mkdir(parents=True, exist_ok=True)
    if kind == "tmpfs":
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={megabytes}m", "tmpfs", folder], check=True)
    else:
        image = folder.with_suffix(".img")
        with image.open("wb") as file:
            file.truncate(megabytes << 20)
        options = ["-m0"] if kind == "ext4" else []
        subprocess.run([f"mkfs.{kind}", "-q", *options, image], check=True, capture_output=True)
        subprocess.run(["mount", "-o", "loop", image, folder], check=True)
        image.unlink()
    try:
        yield folder
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)
