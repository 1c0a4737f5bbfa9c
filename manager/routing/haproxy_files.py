"""Makes an OCI image of the host's HAProxy and its libraries. Equal files give an equal digest.

The functions block, and raise FailedPrecondition.
"""

import io
import os
import re
import shutil
import subprocess
import tarfile
from pathlib import Path
from typing import NamedTuple

from core.docker import oci
from core.errors import FailedPrecondition
from core.programs import run_program
from manager.routing.image import Build

OLDEST_VERSION = (2, 6)
_PROGRAM = Path("/usr/sbin/haproxy")
_UNWINDER = "libgcc_s.so.1"
"""glibc loads this library when a thread ends, so `ldd` may not list it."""
_TIMEOUT = 30
_INSTALL = "run `sudo apt install haproxy` on each manager, or name an image with `pyswarm router update --image IMAGE`"


class HostProxy(NamedTuple):
    build: Build
    program: Path
    libraries: tuple[Path, ...]


def find_haproxy(search_path: str | None = None) -> HostProxy:
    """Return the installed HAProxy. `search_path` has the form of PATH."""
    found = shutil.which("haproxy", path=search_path or f"{os.environ.get('PATH', os.defpath)}:{_PROGRAM.parent}")
    if found is None:
        raise FailedPrecondition(f"routes need HAProxy, and the leader, {os.uname().nodename}, lacks it: {_INSTALL}")
    program, answer = Path(found), _run(found, "-v")
    version = re.match(r"HA-?Proxy version (([0-9]+)\.([0-9]+)\S{0,60})", answer.stdout)
    if version is None:
        raise _unusable(program, f"`haproxy -v` prints {(answer.stdout + answer.stderr).strip()[:200]!r}")
    if (int(version[2]), int(version[3])) < OLDEST_VERSION:
        raise FailedPrecondition(
            f"routes need HAProxy {'.'.join(map(str, OLDEST_VERSION))} or later, and the leader, "
            f"{os.uname().nodename}, has {version[1]}: install a newer version on each manager, or run "
            "`pyswarm router update --image haproxy:3.2`"
        )
    libraries = _libraries(program)
    try:
        changed_at = max(int(path.stat().st_mtime) for path in (program, *libraries))
    except OSError as error:
        raise _unusable(program, str(error)) from None
    return HostProxy(Build(oci.architecture_name(os.uname().machine), version[1], changed_at), program, libraries)


def image_blobs(proxy: HostProxy) -> tuple[bytes, bytes, bytes]:
    """Return the image's layer, config and manifest."""
    try:
        layer = _layer({_PROGRAM: proxy.program} | {path: path for path in proxy.libraries})
    except OSError as error:
        raise _unusable(proxy.program, str(error)) from None
    digest = oci.digest_of(layer)
    folders = ":".join(sorted({str(path.parent) for path in proxy.libraries}))  # the image has no ld.so.cache
    config = oci.canonical_json(
        {
            "architecture": proxy.build.architecture,
            "os": "linux",
            "config": {"Env": [f"PATH={_PROGRAM.parent}", f"LD_LIBRARY_PATH={folders}"], "Cmd": ["haproxy", "-vv"]},
            "rootfs": {"type": "layers", "diff_ids": [digest]},
        }
    )
    return layer, config, oci.manifest_of(config, [oci.descriptor(oci.LAYER, digest, len(layer))])


def _libraries(program: Path) -> tuple[Path, ...]:
    """Return the loader and the shared libraries; none for a static program."""
    listed = re.findall(r"(?:^\s*|=> )(/\S+) \(0x", _run("ldd", str(program)).stdout, re.MULTILINE)
    paths = {Path(os.path.normpath(path)) for path in listed}
    unwinders = {path.with_name(_UNWINDER) for path in paths if path.name.startswith("libc.so")}
    return tuple(sorted(paths | set(filter(Path.exists, unwinders))))


def _layer(files: dict[Path, Path]) -> bytes:
    """Return a tar archive without times and owners. `files` maps paths in the image to paths on the host."""
    folders = {folder for path in files for folder in path.parents[:-1]}
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w", format=tarfile.PAX_FORMAT) as archive:
        for path in sorted(folders | files.keys()):
            entry, data = tarfile.TarInfo(str(path).lstrip("/")), files[path].read_bytes() if path in files else b""
            entry.type, entry.mode, entry.size = tarfile.REGTYPE if path in files else tarfile.DIRTYPE, 0o755, len(data)
            archive.addfile(entry, io.BytesIO(data))
    return output.getvalue()


def _run(*command: str) -> subprocess.CompletedProcess[str]:
    try:
        done = run_program(command, timeout=_TIMEOUT)
    except OSError as error:
        raise _unusable(Path(command[0]), str(error)) from None
    if done.returncode < 0:
        raise _unusable(Path(command[0]), done.stderr.strip() or f"it ended with signal {-done.returncode}")
    return done


def _unusable(program: Path, reason: str) -> FailedPrecondition:
    return FailedPrecondition(f"the leader, {os.uname().nodename}, cannot use {program} ({reason}): {_INSTALL}")
