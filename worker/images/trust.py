"""Makes the Docker Engine trust the certificate of one address. The functions block."""

from contextlib import suppress
from pathlib import Path

from core.files import replace_private_file
from core.logs import logger

ENGINE_CERTIFICATES = Path("/etc/docker/certs.d")
"""It has a folder for each HOST:PORT, which the engine reads at each pull."""
_FILE = "pyswarm-images.crt"

log = logger("worker.images")


def add_certificate(folder: Path, certificate: bytes) -> None:
    """Write the certificate into an address's folder. Only log a failure: by default, engines need no certificate."""
    try:
        folder.mkdir(parents=True, exist_ok=True)
        replace_private_file(folder / _FILE, certificate)
    except OSError as error:
        log.warning("the engine may refuse the cluster's images", folder=str(folder), reason=error.strerror)


def remove_certificate(folder: Path) -> None:
    with suppress(OSError):  # a certificate that stays is harmless, because its key is gone
        (folder / _FILE).unlink()
        folder.rmdir()
