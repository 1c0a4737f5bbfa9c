"""The small image that every test host has: built from this machine's busybox, or else pulled from a registry."""

import io
import re
import subprocess
import tarfile
from pathlib import Path

from pyswarm.tools.dev.shell import LabError, run

BUSYBOX = Path("/bin/busybox")
IMAGE = "busybox:latest"
FULL_NAME = f"docker.io/library/{IMAGE}"


def saved_by_engine(image: str = IMAGE) -> bytes | None:
    """Return the output of `docker save`, or None to build the image from this machine's busybox instead."""
    if BUSYBOX.exists():
        return None
    if _docker("image", "inspect", image) is None and _docker("pull", "-q", image) is None:
        return None
    return _docker("save", image)


def built_from_busybox() -> bytes:
    """Return a root file system with busybox and a link for each applet, as a tar archive for `docker import`."""
    if not BUSYBOX.exists():
        raise LabError("no image can be pulled and busybox is not installed; on Debian: apt-get install busybox-static")
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for folder in ("bin", "dev", "etc", "proc", "root", "sys", "tmp", "usr", "var"):
            entry = tarfile.TarInfo(folder)
            entry.type, entry.mode = tarfile.DIRTYPE, 0o1777 if folder == "tmp" else 0o755
            tar.addfile(entry)
        tar.add(BUSYBOX.resolve(), "bin/busybox")
        for library in _libraries():
            tar.add(library.resolve(), library.relative_to("/"))
        for applet in run(str(BUSYBOX), "--list").split():
            if applet != "busybox":
                link = tarfile.TarInfo(f"bin/{applet}")
                link.type, link.linkname = tarfile.SYMTYPE, "busybox"
                tar.addfile(link)
        for name, text in (("etc/passwd", "root:x:0:0:root:/root:/bin/sh\n"), ("etc/group", "root:x:0:\n")):
            entry = tarfile.TarInfo(name)
            entry.size = len(text)
            tar.addfile(entry, io.BytesIO(text.encode()))
    return buffer.getvalue()


def _libraries() -> list[Path]:
    """Return the shared libraries of busybox. Debian's package busybox has some, and busybox-static has none."""
    listing = run("ldd", str(BUSYBOX), check=False)
    return [Path(path) for path in re.findall(r"(/\S+) \(0x", listing)]


def _docker(*arguments: str) -> bytes | None:
    try:
        done = subprocess.run(["docker", *arguments], stdin=subprocess.DEVNULL, capture_output=True, timeout=120)
    except FileNotFoundError, subprocess.TimeoutExpired:
        return None
    return done.stdout if done.returncode == 0 else None
