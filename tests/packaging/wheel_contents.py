"""Check that a wheel contains the product and nothing else. Usage: wheel_contents.py WHEEL"""

import sys
import zipfile
from pathlib import Path

PACKAGES = {"core", "identity", "ingress", "manager", "proto", "pyswarm", "raft", "worker"}
STATIC = Path(__file__).resolve().parents[2] / "pyswarm/dashboard/static"
"""The files that browsers get from `pyswarm dashboard`."""
REQUIRED = {
    "pyswarm/__main__.py",
    "proto/model_pb2.py",
    "ingress/relay/__main__.py",
    "pyswarm/client/compose/keys.toml",
    "pyswarm/daemon/needrestart.conf",
    "pyswarm/daemon/pyswarm.service",
    "pyswarm/docs/guides/recovery.md",
    *(f"pyswarm/dashboard/static/{file.name}" for file in STATIC.iterdir()),
}


def errors(wheel: str) -> list[str]:
    """Return a line for each missing or foreign file."""
    names = set(zipfile.ZipFile(wheel).namelist())
    foreign = sorted(n for n in names if n.split("/")[0] not in PACKAGES and ".dist-info/" not in n)
    return [f"does not belong in the wheel: {n}" for n in foreign] + [
        f"is missing from the wheel: {n}" for n in sorted(REQUIRED - names)
    ]


if __name__ == "__main__":
    found = errors(sys.argv[1])
    print("\n".join(found) or f"{sys.argv[1].rsplit('/', 1)[-1]}: contents are correct")
    sys.exit(bool(found))
