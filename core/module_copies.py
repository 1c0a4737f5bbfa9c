"""Keeps a running process on one version while an update replaces its files.

The process holds the compressed source of each module that it has not imported yet, which takes a tenth of the memory
of the imported module. A later import gets this source, whatever has become of the file. Compiled extensions and
Python's own library are not copied.
"""

import os
import sys
import zlib
from collections.abc import Iterable, Iterator
from contextlib import suppress
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import find_spec, spec_from_file_location
from types import CodeType, ModuleType
from typing import NamedTuple


class _Copy(NamedTuple):
    path: str
    compressed: bytes


_copies: dict[str, _Copy] = {}
"""By the names of the modules."""


def imported_packages() -> set[str]:
    """Return the top-level packages that this process has imported, except those of Python's own library."""
    return {name.partition(".")[0] for name in tuple(sys.modules)} - sys.stdlib_module_names - {"__main__"}


def copy_modules(packages: Iterable[str]) -> None:
    """Copy the modules of `packages` that are not imported yet, and import them from these copies from now on.

    Blocks while it reads the files. Raises OSError.
    """
    if _Finder not in sys.meta_path:
        sys.meta_path.insert(0, _Finder)
    for package in packages:
        for name, path in _source_files(package):
            if name not in sys.modules and name not in _copies:
                with open(path, "rb") as file:
                    _copies[name] = _Copy(path, zlib.compress(file.read()))


def _source_files(package: str) -> Iterator[tuple[str, str]]:
    """Yield the name and the path of each module of the package. Yield nothing if it is not installed."""
    try:
        spec = find_spec(package)
    except ValueError:  # a program has created the module, so it has no files
        return
    for root in (spec.submodule_search_locations if spec else None) or ():
        for folder, subfolders, files in os.walk(root):
            subfolders[:] = [name for name in subfolders if name != "__pycache__"]
            prefix = package + folder.removeprefix(root).replace(os.sep, ".")
            for file in files:
                if file.endswith(".py"):
                    name = f"{prefix}.{file.removesuffix('.py')}".removesuffix(".__init__")
                    yield name, os.path.join(folder, file)


class _Finder:
    @staticmethod
    def find_spec(name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if (copy := _copies.get(name)) is None:
            return None
        return spec_from_file_location(name, copy.path, loader=_Loader(name, copy.path))


class _Loader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        del _copies[self.name]

    def get_code(self, fullname: str) -> CodeType | None:
        """Return the code of the copy. While the file is the same, take its cached bytecode, which is much faster."""
        source = zlib.decompress(_copies[self.name].compressed)
        with suppress(OSError, SyntaxError):  # an update has deleted the file, or is writing it
            if self.get_data(self.path) == source:
                code = super().get_code(fullname)
                if self.get_data(self.path) == source:  # an update may have begun meanwhile
                    return code
        return self.source_to_code(source, self.path)
