"""The child process that reads or writes a container's files for `cp`. Its root is that of the container.

Its arguments are the path of that root, an HTTP method, a path, and for PUT perhaps a user id and a group id. It
prints a line of JSON: an `error` with its `errno`, or Docker's description of the path. For GET, a tar archive follows.
For PUT, it first unpacks the archive at standard input.
"""

import bz2  # noqa: F401 - tarfile would import the decompressors later
import errno
import json
import lzma
import os
import stat
import sys
import tarfile
import zlib
from compression import zstd
from datetime import UTC, datetime
from pathlib import Path

from core.docker.tar_trees import CONTENT, pack, reason_of, root_name, unpack
from core.linux.inside_root import opened_inside

_GO_MODES = {stat.S_IFDIR: 1 << 31, stat.S_IFLNK: 1 << 27, stat.S_IFIFO: 1 << 25, stat.S_IFREG: 0}
_GO_DEVICE = 1 << 26


def main(root: str, method: str, path: str, *owner: str) -> None:
    sys.meta_path.clear()  # an import would run the container's code
    os.chdir(root)
    os.chroot(".")
    above, name = os.path.split(path)
    packed_name = root_name(path)
    if name in ("", ".", "..") or method == "PUT":
        above, name = path, CONTENT
    has_responded = False
    try:
        # The kernel refuses links of /proc, which lead out of the root if the container sees the host's processes.
        with opened_inside(Path("/"), above or "/", os.O_RDONLY | os.O_DIRECTORY) as folder:
            if method == "PUT":
                with tarfile.open(fileobj=sys.stdin.buffer, mode="r|*") as archive:
                    unpack(archive, folder, keeps_owners=True, owner=(int(owner[0]), int(owner[1])) if owner else None)
            print(json.dumps(_described(os.lstat(name, dir_fd=folder), path, packed_name)), flush=True)
            has_responded = True
            if method == "GET":
                sys.stdout.buffer.writelines(pack(folder, name, packed_name))
    except (OSError, tarfile.TarError, zlib.error, lzma.LZMAError, zstd.ZstdError, ValueError, OverflowError) as error:
        if has_responded:
            sys.exit(reason_of(error))
        if isinstance(error, OSError) and method != "PUT":
            error.filename = path
        print(json.dumps({"error": reason_of(error), "errno": getattr(error, "errno", errno.EINVAL)}))


def _described(status: os.stat_result, path: str, name: str) -> dict[str, object]:
    return {
        "name": name,
        "size": status.st_size,
        "mode": _GO_MODES.get(stat.S_IFMT(status.st_mode), _GO_DEVICE) | status.st_mode & 0o777,
        "mtime": datetime.fromtimestamp(status.st_mtime, UTC).isoformat(),
        "linkTarget": os.path.realpath(path) if stat.S_ISLNK(status.st_mode) else "",
    }


if __name__ == "__main__":
    main(*sys.argv[1:])
