"""Makes an image of the program Traefik from conda-forge."""

import io
import tarfile
from pathlib import Path

from pyswarm.tools.dev import Host
from tests.clients.run import FOLDER, TRAEFIK

IMAGE = "traefik:v3.7"


def import_traefik(host: Host) -> None:
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w", dereference=True) as tar:
        tar.add(FOLDER / TRAEFIK / "bin/traefik", "traefik")
        for loader in Path("/").glob("lib*/ld-linux*"):  # the program needs it, but no library
            tar.add(loader)
    host.run(
        "docker", "import", "--change", 'ENTRYPOINT ["/traefik"]', "-", IMAGE, input=archive.getvalue(), timeout=300
    )
