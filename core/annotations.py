"""Frees the annotations of functions, which would be an eighth of a daemon's memory.

Python keeps a second function with its own code for each annotated function, although only mypy needs most annotations.
Those of classes stay, because dataclasses are encoded by the types of their fields.
"""

import sys
from collections.abc import Collection, Iterator
from importlib.machinery import EXTENSION_SUFFIXES, SOURCE_SUFFIXES, ExtensionFileLoader, FileFinder, SourceFileLoader
from types import FunctionType, ModuleType


def free_annotations(kept: Collection[str]) -> None:
    """From now on, free each module's annotations once it has loaded, so that the next module can use their memory.

    `kept` names the modules whose functions' annotations are read at run time.
    """

    class Loader(SourceFileLoader):
        def exec_module(self, module: ModuleType) -> None:
            super().exec_module(module)
            if self.name not in kept:
                for function in _functions_in(module, self.name):
                    function.__annotate__ = None

    sys.path_hooks.insert(0, FileFinder.path_hook((ExtensionFileLoader, EXTENSION_SUFFIXES), (Loader, SOURCE_SUFFIXES)))
    sys.path_importer_cache.clear()


def _functions_in(owner: ModuleType | type, module: str) -> Iterator[FunctionType]:
    """Yield the functions that `module` defines in `owner`. For a module, also yield the methods of its classes."""
    # `isinstance` would run the code of proxy objects, such as those of deprecated names.
    for member in list(vars(owner).values()):
        kind = type(member)
        if kind is property:
            member = member.fget
        elif kind in (classmethod, staticmethod):
            member = member.__func__
        if type(member) is FunctionType and member.__module__ == module:
            yield member
        elif issubclass(kind, type) and type(owner) is ModuleType and member.__module__ == module:
            yield from _functions_in(member, module)
