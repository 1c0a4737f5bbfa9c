"""Finds other distributions that use the import names of pyswarm's packages, such as proto-plus, which has `proto`.

Every command runs this check before it imports these packages. So this module uses `os.path` instead of `pathlib` and
`importlib.metadata`, whose import would take longer than the check.
"""

import os
import re
from importlib.util import find_spec

PACKAGES = ("core", "identity", "ingress", "manager", "proto", "pyswarm", "raft", "worker")
_PACKAGE_FILE = re.compile(f"\n({'|'.join(PACKAGES)})/".encode())
"""Matches a line of a distribution's list of files that names a file in one of the packages."""
_OWN_METADATA = "pyswarm_orchestrator-"
_ADVICE = (
    "pyswarm needs a Python environment of its own. Install the Debian package, or install pyswarm's wheel or source "
    "folder with `pipx install` or `uv tool install`."
)


def check_installation() -> None:
    """Exit with an error if one of pyswarm's packages is foreign."""
    root = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
    if problems := _shared(root) or _shadowed(root):
        raise SystemExit("".join(f"pyswarm: {problem}\n" for problem in problems) + _ADVICE)


def _shared(root: str) -> list[str]:
    """Describe each package in `root` in which another distribution has files. Installers overwrite files silently."""
    problems = []
    for entry in os.listdir(root):
        if not entry.endswith(".dist-info") or entry.startswith(_OWN_METADATA):
            continue
        try:
            with open(os.path.join(root, entry, "RECORD"), "rb") as record:
                files = b"\n" + record.read()
        except OSError:  # the list of files is optional
            continue
        problems += [
            f"{entry.removesuffix('.dist-info')} is installed in the same folder as pyswarm's package `{name}`: "
            f"{os.path.join(root, name)}"
            for name in sorted({found.decode() for found in _PACKAGE_FILE.findall(files)})
        ]
    return problems


def _shadowed(root: str) -> list[str]:
    """Describe each package that Python would not import from `root`."""
    problems = []
    for name in PACKAGES:
        own, spec = os.path.join(root, name, "__init__.py"), find_spec(name)
        if spec is None or spec.origin is None or not os.path.exists(own):
            problems.append(f"{own} is missing, perhaps because another distribution with `{name}` was uninstalled")
        elif spec.origin != own and not os.path.samefile(spec.origin, own):
            problems.append(f"Python finds {spec.origin} instead of pyswarm's package `{name}`")
    return problems
