"""A real S3 server: `rclone serve s3`. It comes from conda-forge, so its tests need `programs("micromamba")`."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from tests.support.lab.cluster import accepts
from tests.support.ports import free_port
from tests.support.system.conda import conda_program
from tests.support.waiting import wait_for

_INSTALLATION = Path(__file__).parents[3] / ".clients/rclone"
_ACCESS_KEY = "test-access-key"
_SECRET_KEY = "test-secret-key"
AWS_CREDENTIALS = f"[default]\naws_access_key_id = {_ACCESS_KEY}\naws_secret_access_key = {_SECRET_KEY}\n"
GUIDE_KEYS = {"your-key-id": _ACCESS_KEY, "your-key": _SECRET_KEY}
"""What to write for the placeholders in the guides."""


class Bucket(NamedTuple):
    url: str
    """Of the server."""
    folder: Path
    """Has a file for each object."""


@contextmanager
def run_s3(address: str, bucket: str) -> Iterator[Bucket]:
    """Serve one empty bucket on this address of the machine."""
    rclone = conda_program("rclone=1.73.3", "rclone", _INSTALLATION)
    port = free_port()
    flags = ("--quiet", "--config=", f"--addr={address}:{port}", f"--auth-key={_ACCESS_KEY},{_SECRET_KEY}")
    with TemporaryDirectory() as root:
        folder = Path(root, bucket)
        folder.mkdir()
        with subprocess.Popen([rclone, "serve", "s3", *flags, root]) as server:
            try:
                wait_for("the S3 server listens", lambda: accepts(address, port))
                yield Bucket(f"http://{address}:{port}", folder)
            finally:
                server.kill()
