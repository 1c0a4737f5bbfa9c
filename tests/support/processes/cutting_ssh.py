"""Takes the place of `ssh` for restic: runs an SFTP server on this machine, and cuts the connection to it.

Usage: python cutting_ssh.py SERVER FOLDER

If FOLDER has the file `cut`, the connection ends when the requests so far match the pattern in it. The server then
stays unreachable until the test deletes the file `down`.
"""

import os
import re
import subprocess
import sys
from pathlib import Path


def main(program: str, folder: Path) -> None:
    cut = folder / "cut"
    down = folder / "down"
    if down.exists():
        sys.exit("ssh: connect to host nas port 22: Connection refused")
    pattern = re.compile(cut.read_bytes(), re.DOTALL) if cut.exists() else None
    requests = b""
    with subprocess.Popen([program], stdin=subprocess.PIPE, bufsize=0) as server:
        while data := os.read(0, 1 << 16):
            requests += data
            if pattern is not None and pattern.search(requests):
                cut.rename(down)
                server.kill()
                sys.exit("Connection to nas closed by remote host.")
            server.stdin.write(data)


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
