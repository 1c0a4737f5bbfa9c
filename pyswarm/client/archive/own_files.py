"""Collects the files of this installation, so that a host gets the same version as the client."""

from importlib.metadata import distribution
from pathlib import Path

import pyswarm
import pyswarm_orchestrator
from core.errors import FailedPrecondition
from pyswarm.common.manual import manual_files

LOCK = "extra_metadata/requirements.lock"
"""The tested versions of the libraries, relative to the wheel's folder of metadata."""
PACKAGES_FOLDER = "pyswarm_orchestrator/packages"


def own_files() -> dict[str, bytes]:
    """Return the files by their paths in a wheel. Raises FailedPrecondition if the installation is incomplete."""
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
    installed = distribution("pyswarm-orchestrator")
    for file in ("METADATA", "entry_points.txt", "licenses/LICENSE", LOCK):
        if (text := installed.read_text(file)) is None:
            raise FailedPrecondition(f"this installation of pyswarm lacks {file}: install it again, or use --package")
        files[f"pyswarm_orchestrator-{installed.version}.dist-info/{file}"] = text.encode()
    return files
