"""Packs the files of this installation into a wheel, so that a host gets the same version as the client."""

import base64
import hashlib
import io
import zipfile
from functools import cache
from importlib.metadata import distribution
from pathlib import Path

import pyswarm
import pyswarm_orchestrator
from core.errors import FailedPrecondition
from pyswarm.common.manual import manual_files

LOCK = "extra_metadata/requirements.lock"
"""The tested versions of the libraries, relative to the wheel's folder of metadata."""
PACKAGES_FOLDER = "pyswarm_orchestrator/packages"
_TAG = "py3-none-any"


@cache
def own_wheel() -> tuple[str, bytes]:
    """Return the wheel's file name and content. Raises FailedPrecondition if the installation is incomplete."""
    installed = distribution("pyswarm-orchestrator")
    name = f"pyswarm_orchestrator-{installed.version}"
    entry = Path(pyswarm_orchestrator.__file__).parent
    files = {f"pyswarm_orchestrator/{path.name}": path.read_bytes() for path in sorted(entry.glob("*.py"))}
    root = Path(pyswarm.__file__).parents[1]
    files |= {
        f"{PACKAGES_FOLDER}/{path.relative_to(root).as_posix()}": path.read_bytes()
        for package in pyswarm_orchestrator.PACKAGES
        for path in sorted((root / package).rglob("*"))
        if path.is_file() and not any(part.startswith((".", "__pycache__")) for part in path.relative_to(root).parts)
    }
    files |= {f"{PACKAGES_FOLDER}/pyswarm/{page}": path.read_bytes() for page, path in manual_files().items()}
    for file in ("METADATA", "entry_points.txt", "licenses/LICENSE", LOCK):
        if (text := installed.read_text(file)) is None:
            raise FailedPrecondition(f"this installation of pyswarm lacks {file}: install it again, or use --package")
        files[f"{name}.dist-info/{file}"] = text.encode()
    files[f"{name}.dist-info/WHEEL"] = f"Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: {_TAG}\n".encode()
    record = f"{name}.dist-info/RECORD"
    lines = [f"{path},sha256={_digest(data)},{len(data)}\n" for path, data in files.items()]
    files[record] = "".join([*lines, f"{record},,\n"]).encode()
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w", zipfile.ZIP_DEFLATED) as archive:
        for path, data in files.items():
            archive.writestr(path, data)
    return f"{name}-{_TAG}.whl", content.getvalue()


def _digest(data: bytes) -> str:
    return base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()
