"""Becomes an SSH server with its own users. Run it as root in a new mount namespace.

Usage: python -m tests.support.processes.sshd_process FOLDER [FLAG...]

FOLDER has the files `config`, `passwd`, `shadow` and `authorized_keys`, and gets the file `log`.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from tests.unprivileged import make_reachable


def main(folder: Path, flags: list[str]) -> None:
    os.umask(0o022)
    if "-i" in flags:  # a host of the lab has its own /run already
        subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run"], check=True)
    Path("/run/sshd").mkdir(exist_ok=True)
    shutil.copy(folder / "authorized_keys", "/run/sshd")  # other users cannot enter `folder`
    for name in ("passwd", "shadow"):
        subprocess.run(["mount", "--bind", folder / name, f"/etc/{name}"], check=True)
    make_reachable([*Path(__file__).parents[3].iterdir(), Path(sys.prefix).resolve(), Path(sys.base_prefix).resolve()])
    os.execv("/usr/sbin/sshd", ["/usr/sbin/sshd", "-f", str(folder / "config"), "-E", str(folder / "log"), *flags])


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2:])
