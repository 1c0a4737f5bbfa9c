"""Check that a wheel contains the product and nothing else. Usage: wheel_contents.py WHEEL"""

import sys
import zipfile
from pathlib import Path

PACKAGES = {"core", "identity", "ingress", "manager", "proto", "pyswarm", "raft", "worker"}
FOLDER = "pyswarm_orchestrator/packages"
ENTRY = {f"pyswarm_orchestrator/{name}.py" for name in ("__init__", "__main__", "run")}
STATIC = Path(__file__).resolve().parents[2] / "pyswarm/dashboard/static"
"""The files that browsers get from `pyswarm dashboard`."""
_IN_PACKAGES = {
    "pyswarm/__main__.py",
    "proto/model_pb2.py",
    "ingress/relay/__main__.py",
    "pyswarm/client/compose/keys.toml",
    "pyswarm/daemon/needrestart.conf",
    "pyswarm/daemon/pyswarm.service",
    "pyswarm/docs/guides/recovery.md",
    *(f"pyswarm/dashboard/static/{file.name}" for file in STATIC.iterdir()),
}
REQUIRED = ENTRY | {f"{FOLDER}/{name}" for name in _IN_PACKAGES}


def errors(wheel: str) -> list[str]:
    """Return a line for each missing or foreign file."""
    names = set(zipfile.ZipFile(wheel).namelist())
    own = tuple(f"{FOLDER}/{package}/" for package in PACKAGES)
    foreign = sorted(n for n in names - ENTRY if not n.startswith(own) and ".dist-info/" not in n)
    return [f"does not belong in the wheel: {n}" for n in foreign] + [
        f"is missing from the wheel: {n}" for n in sorted(REQUIRED - names)
    ]


if __name__ == "__main__":
    found = errors(sys.argv[1])
    print("\n".join(found) or f"{sys.argv[1].rsplit('/', 1)[-1]}: contents are correct")
    sys.exit(bool(found))
