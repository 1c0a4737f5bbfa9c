"""Reads a stack's compose files, and the files to which the keys `include`, `extends` and `env_file` refer."""

import os
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from io import StringIO
from pathlib import Path
from typing import Any

from core.errors import InvalidArgument
from pyswarm.client.compose.document import MAX_LENGTH, Place, Reset, StackError, Table, parse
from pyswarm.client.compose.environment import with_environment
from pyswarm.client.compose.interpolation import Interpolation
from pyswarm.client.compose.merge import merged, without_resets
from pyswarm.client.compose.normal import (
    ignored_volume_options,
    normal_definition,
    normal_service,
    without_empty_values,
)
from pyswarm.client.compose.relative_paths import resolve_service_paths
from pyswarm.client.compose.start_order import check_dependencies, dependency_warnings, in_start_order
from pyswarm.client.inputs.files import read_text

SECTIONS = ("networks", "volumes", "secrets", "configs")
_MAX_FILES = 100


@dataclass
class Stack:
    """The merged compose files. All values are in their long forms."""

    name: str = ""
    """Empty if no file has the key `name`."""
    services: dict[str, Table] = field(default_factory=dict)
    networks: dict[str, Table] = field(default_factory=dict)
    volumes: dict[str, Table] = field(default_factory=dict)
    secrets: dict[str, Table] = field(default_factory=dict)
    configs: dict[str, Table] = field(default_factory=dict)
    extensions: dict[str, Any] = field(default_factory=dict)
    """The keys that begin with `x-`."""
    variables: Mapping[str, str] = field(default_factory=dict)
    """The environment and the file `.env`."""
    warnings: list[str] = field(default_factory=list)


def load(
    paths: Sequence[str],
    environment: Mapping[str, str],
    standard_input: str = "",
    profiles: Iterable[str] = (),
    interpolate: bool = True,
) -> Stack:
    """Read and merge the compose files `paths`. The path `-` stands for the text `standard_input`.

    Relative paths begin at the folder of the first file. Variables from `environment` replace variables from the file
    `.env` in this folder. Raises StackError and InvalidArgument.
    """
    folder = Path.cwd() if paths[0] == "-" else Path(paths[0]).resolve().parent
    loader = _Loader(interpolate)
    variables = {**_default_variables(folder), **environment}
    stack = loader.load(
        [
            _File("-", "standard input", folder, variables, standard_input)
            if path == "-"
            else _File(path, path, folder, variables)
            for path in paths
        ]
    )
    stack.variables = variables
    check_dependencies(stack.services)
    chosen = {*profiles, *filter(None, environment.get("COMPOSE_PROFILES", "").split(","))}
    stack.services = in_start_order({name: item for name, item in stack.services.items() if _is_chosen(item, chosen)})
    stack.warnings += dict.fromkeys(loader.warnings)
    stack.warnings += dependency_warnings(stack.services)
    stack.warnings += [
        f"{place}: the variable {name} is not set, so it is empty" for name, place in loader.missing.items()
    ]
    return stack


@dataclass(frozen=True)
class _File:
    path: str
    shown: str
    """The name in messages."""
    folder: Path
    """Relative paths in the file begin here."""
    variables: Mapping[str, str]
    text: str | None = None
    """The content, if it does not come from `path`."""


class _Loader:
    def __init__(self, interpolate: bool) -> None:
        self._interpolate = interpolate
        self._count = 0
        self._extended: dict[Path, Table] = {}
        """The contents of the files to which the key `extends` refers. The keys of this dictionary are paths."""
        self.missing: dict[str, Place] = {}
        """For each unset variable, the first place that uses the variable."""
        self.warnings: list[str] = []

    def load(self, files: Sequence[_File]) -> Stack:
        stack = Stack()
        for file in files:
            self._merge(stack, self._read(file), file)
        for service in stack.services.values():
            if "build" in service:
                _complete_build(service["build"], files[0])
        return stack

    def _merge(self, stack: Stack, document: Table, file: _File) -> None:
        for item in document.get("include") or ():
            self._include(stack, item, document.places["include"], file)
        if "models" in document:
            self.warnings.append(f"{document.places['models']}: models: ignored, because a cluster runs no models")
        stack.name = document.get("name", stack.name)
        for name, service in (document.get("services") or {}).items():
            if isinstance(service, Reset):
                stack.services.pop(name, None)
                continue
            loaded = self._service(document, name, file, ())
            known = stack.services.get(name)
            stack.services[name] = without_resets(loaded if known is None else merged(known, loaded))
            if not isinstance(service, Table):
                raise StackError(document["services"].places[name], f"services.{name}", "the service has no content")
        for section in SECTIONS:
            definitions: dict[str, Table] = getattr(stack, section)
            content = document.get(section) or Table(document.place)
            for name, definition in content.items():
                if isinstance(definition, Reset):
                    definitions.pop(name, None)
                    continue
                normal = normal_definition(definition, content.places[name], f"{section}.{name}")
                if isinstance(normal.get("file"), str):
                    normal["file"] = str(_resolved(normal["file"], file.folder))
                definitions[name] = normal
        stack.extensions |= {key: value for key, value in document.items() if key.startswith("x-")}

    def _include(self, stack: Stack, item: Any, place: Place, file: _File) -> None:
        paths = item if isinstance(item, str) else item["path"]
        resolved = [_resolved(path, file.folder) for path in ([paths] if isinstance(paths, str) else paths)]
        given = None if isinstance(item, str) else item.get("project_directory")
        folder = _resolved(given, file.folder) if given else resolved[0].parent
        env_files = [] if isinstance(item, str) else item.get("env_file", [])
        env_files = [env_files] if isinstance(env_files, str) else env_files
        defaults = [_read_variables(_resolved(path, file.folder)) for path in env_files] or [_default_variables(folder)]
        variables = {name: value for found in (*defaults, file.variables) for name, value in found.items()}
        included = self.load([_File(str(path), str(path), folder, variables) for path in resolved])
        for section in ("services", *SECTIONS):
            definitions: dict[str, Table] = getattr(stack, section)
            for name, definition in getattr(included, section).items():
                if name in definitions and definitions[name] != definition:
                    raise StackError(place, f"{section}.{name}", f"an included file has another definition: {paths}")
                definitions[name] = definition

    def _service(self, document: Table, name: str, file: _File, extended: tuple[tuple[str, str], ...]) -> Table:
        """Return a service in its long form, merged with the service that it extends."""
        services = document["services"]
        if not isinstance(services.get(name), Table):
            raise StackError(services.place, f"services.{name}", "there is no such service")
        service = normal_service(services[name], name)
        self.warnings += ignored_volume_options(services[name], name)
        service = with_environment(service, name, file.folder, file.variables)
        resolve_service_paths(service, file.folder, file.variables)
        base = service.pop("extends", None)
        if base is None:
            return service
        place = services[name].places["extends"]
        base = {"service": base} if isinstance(base, str) else base
        path = _resolved(base["file"], file.folder) if "file" in base else None
        source = file if path is None else _File(str(path), str(path), path.parent, file.variables)
        key = (source.path, base["service"])
        if key in extended or key == (file.path, name):
            raise StackError(place, f"services.{name}.extends", "the service extends itself")
        if path is not None and path not in self._extended:
            self._extended[path] = self._read(source)
        other = document if path is None else self._extended[path]
        return merged(self._service(other, base["service"], source, (*extended, key)), service)  # type: ignore[no-any-return]

    def _read(self, file: _File) -> Table:
        self._count += 1
        if self._count > _MAX_FILES:
            raise InvalidArgument(
                f"{file.shown}: the stack has more than {_MAX_FILES} files: check whether files include each other"
            )
        text = read_text(Path(file.path), max_size=2 * MAX_LENGTH) if file.text is None else file.text
        document = parse(text, file.shown)
        if self._interpolate:
            interpolation = Interpolation(file.variables)
            document = interpolation.apply(document, document.place)
            self.missing = {**interpolation.missing, **self.missing}
        document = without_empty_values(document)
        from pyswarm.client.compose import schema  # This import is slow, and `stack ls` and `stack rm` do not need it.

        schema.check(without_resets(document))
        return document


def _complete_build(build: Table, file: _File) -> None:
    """Add the default context and Dockerfile. Arguments without a value get it from a variable, or are left out."""
    if not build.get("context"):
        build.put("context", str(file.folder))
    if "dockerfile" not in build and "dockerfile_inline" not in build:
        build.put("dockerfile", "Dockerfile")
    arguments = build.get("args") or {}
    for name in [name for name, value in arguments.items() if value is None]:
        if name in file.variables:
            arguments[name] = file.variables[name]
        else:
            del arguments[name]


def _default_variables(folder: Path) -> Mapping[str, str]:
    path = folder / ".env"
    return _read_variables(path) if path.is_file() else {}


def _read_variables(path: Path) -> Mapping[str, str]:
    from dotenv import dotenv_values  # This import takes 30 ms, and most stacks have no file `.env`.

    found = dotenv_values(stream=StringIO(read_text(path)), interpolate=False)
    return {name: value for name, value in found.items() if value is not None}


def _is_chosen(service: Table, profiles: set[str]) -> bool:
    own = service.pop("profiles", None)
    return not own or bool(profiles.intersection(own)) or "*" in profiles


def _resolved(path: str, folder: Path) -> Path:
    return Path(os.path.normpath(folder / Path(path).expanduser()))
