"""A process that runs for long reads no module from its file after its start, because an update may replace that."""

import subprocess
import sys

import grimp
import pytest

from tests.packaging.wheel_contents import PACKAGES

pytestmark = pytest.mark.slow

IMPORT_LATE = """
import importlib, sys

main = importlib.import_module(sys.argv[1])
if sys.argv[2] == "copy":
    main.copy_late_modules()
at_start = set(sys.modules)
for name in sys.stdin.read().split():
    importlib.import_module(name)
for name, module in sys.modules.copy().items():
    spec = getattr(module, "__spec__", None)
    is_late = name not in at_start and spec is not None and spec.name == name and spec.has_location
    is_of_python = name.partition(".")[0] in sys.stdlib_module_names or name.startswith("_sysconfigdata")
    if is_late and not is_of_python and type(spec.loader).__module__ != "core.module_copies":
        print(name, file=sys.stderr)
"""
"""Starts like the program, imports the modules on its input, and prints those that have come from their files."""


@pytest.fixture(scope="module")
def imports() -> grimp.ImportGraph:
    """All import statements of the product, also those inside functions."""
    return grimp.build_graph(
        *PACKAGES, include_external_packages=True, exclude_type_checking_imports=True, cache_dir=None
    )


def read_from_files(imports: grimp.ImportGraph, main: str, copies: bool) -> set[str]:
    """Return the modules that the program would read after its start, if it ran each of its import statements."""
    modules = sorted(imports.find_upstream_modules(main))
    command = [sys.executable, "-c", IMPORT_LATE, main, "copy" if copies else "no"]
    done = subprocess.run(command, input=" ".join(modules), capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return set(done.stderr.split())


@pytest.mark.parametrize("main", ["pyswarm.daemon.main", "pyswarm.gateway.__main__"])
def test_daemon_and_gateway_have_a_copy_of_each_late_module(imports: grimp.ImportGraph, main: str) -> None:
    assert read_from_files(imports, main, copies=True) == set(), "add their packages to `copy_late_modules`"


def test_relay_imports_everything_at_its_start(imports: grimp.ImportGraph) -> None:
    assert read_from_files(imports, "ingress.relay.__main__", copies=False) == set()


def test_late_modules_are_found_if_the_daemon_makes_no_copies(imports: grimp.ImportGraph) -> None:
    found = read_from_files(imports, "pyswarm.daemon.main", copies=False)
    assert {"manager.server.manager", "pysyncobj", "requests", "core.settings.cron_times"} <= found
