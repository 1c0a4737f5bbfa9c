"""Creates two versions of the matrix's images. An import takes much less time than a build."""

import io
import tarfile
from pathlib import Path

from pyswarm.tools.dev import Host
from pyswarm.tools.dev.image import built_from_busybox

_USER = 472
_CHANGES = {
    "probe": [],
    "probe-with-user": [f"USER {_USER}"],
    "probe-with-volume": [f"USER {_USER}", "VOLUME /srv/data"],
}


def load_probe_images(host: Host) -> None:
    for version in ("1", "2"):
        archive = _root_file_system(version)
        for name, changes in _CHANGES.items():
            flags = [f"--change={change}" for change in ('ENTRYPOINT ["/bin/probe"]', *changes)]
            host.run("docker", "import", *flags, "-", f"{name}:{version}", input=archive)


def _root_file_system(version: str) -> bytes:
    owners = {"app": 0, "app/node_modules": 0, "srv": 0, "srv/data": _USER}
    files = {
        "bin/probe": Path(__file__).with_name("probe").read_bytes(),
        "app/version": version.encode(),
        "app/node_modules/version": version.encode(),
    }
    buffer = io.BytesIO(built_from_busybox())
    with tarfile.open(fileobj=buffer, mode="a") as archive:
        for folder, owner in owners.items():
            entry = tarfile.TarInfo(folder)
            entry.type = tarfile.DIRTYPE
            entry.mode = 0o755
            entry.uid = owner
            archive.addfile(entry)
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.mode = 0o755
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()
