"""Each module can be imported, also those that a process loads late or only in rare cases."""

import subprocess
import sys

from pyswarm_orchestrator import PACKAGES

IMPORT_ALL = """
import importlib, pkgutil, sys
from pyswarm.__main__ import prepare_daemon_imports

prepare_daemon_imports()
for package in sys.argv[1:]:
    path = importlib.import_module(package).__path__
    for module in pkgutil.walk_packages(path, f"{package}.", onerror=importlib.import_module):
        importlib.import_module(module.name)
        print(module.name)

from core.late_imports import resolve_all_lazy_imports

resolve_all_lazy_imports()
"""


def test_every_module_and_lazy_import_loads() -> None:
    command = [sys.executable, "-W", "error", "-c", IMPORT_ALL, *PACKAGES]
    done = subprocess.run(command, capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")
    assert {"pyswarm.gateway.__main__", "manager.routing.certificates.acme.lookups"} <= set(done.stdout.split())
