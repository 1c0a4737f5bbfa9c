"""After `copy_modules`, a process imports its own version of a package, whatever an update does to the files."""

import compileall
import shutil
import sys
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import pytest

from core import module_copies
from core.module_copies import copy_modules, imported_packages


def install(package: Path, version: int) -> None:
    (package / "inner").mkdir(parents=True, exist_ok=True)
    for file in ("__init__.py", "inner/__init__.py", "inner/part.py"):
        (package / file).write_text(f"VERSION = {version}")
    compileall.compile_dir(package, force=True, quiet=1)


def imported_versions() -> list[int]:
    return [import_module(name).VERSION for name in ("copied", "copied.inner", "copied.inner.part")]


@pytest.fixture
def package(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """The folder of the package `copied`, which has been copied in version 1."""
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "meta_path", list(sys.meta_path))
    monkeypatch.setattr(module_copies, "_copies", {})
    install(tmp_path / "copied", 1)
    copy_modules(["copied", "not_installed"])
    yield tmp_path / "copied"
    for name in [name for name in sys.modules if name.partition(".")[0] == "copied"]:
        del sys.modules[name]


def test_replaced_files_and_their_bytecode_are_not_imported(package: Path) -> None:
    install(package, 2)
    assert imported_versions() == [1, 1, 1]


def test_deleted_package_is_still_imported(package: Path) -> None:
    shutil.rmtree(package)
    assert imported_versions() == [1, 1, 1]


def test_half_written_file_is_not_imported(package: Path) -> None:
    (package / "inner/part.py").write_text("VERSION = (")
    assert imported_versions() == [1, 1, 1]


def test_module_that_has_become_a_package_stays_a_module(package: Path) -> None:
    (package / "inner/part.py").unlink()
    install(package / "inner/part", 2)
    assert imported_versions() == [1, 1, 1]


def test_update_during_the_import_is_not_imported(package: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path_stats = module_copies._Loader.path_stats

    def update_first(loader: module_copies._Loader, path: str) -> object:
        install(package, 22)
        return path_stats(loader, path)

    monkeypatch.setattr(module_copies._Loader, "path_stats", update_first)
    assert imported_versions() == [1, 1, 1]


def test_unchanged_files_are_not_compiled_again(package: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module_copies._Loader, "source_to_code", None)
    assert imported_versions() == [1, 1, 1]
    assert sys.modules["copied.inner.part"].__file__ == str(package / "inner/part.py")


def test_copy_is_freed_by_its_import(package: Path) -> None:
    import_module("copied.inner")
    assert list(module_copies._copies) == ["copied.inner.part"]


def test_imported_packages_are_those_outside_the_standard_library() -> None:
    assert {"core", "pytest"} <= imported_packages()
    assert not {"os", "importlib", "__main__"} & imported_packages()
