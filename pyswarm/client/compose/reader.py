"""Reads compose files, and the files to which their keys `include` and `extends` refer."""

import re
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from core.errors import InvalidArgument
from pyswarm.client.compose.document import (
    NOT_COMPOSE,
    Document,
    Items,
    KeyPath,
    Place,
    StackError,
    Table,
    parse,
    text_of,
)
from pyswarm.client.compose.interpolation import PROJECT_NAME, Interpolation, Use
from pyswarm.client.compose.merge import cleared, merged, merged_files, without_repeats
from pyswarm.client.compose.normal import normal_definition, normal_service, without_empty_values
from pyswarm.client.compose.project import Project, Source, read_file, with_dot_env, with_env_files
from pyswarm.client.compose.readings import Difference, Readings, is_for_docker
from pyswarm.client.compose.relative_paths import absolute, resolve_definition_paths, resolve_service_paths
from pyswarm.client.compose.stored import StoredVariables
lazy from pyswarm.client.compose import schema

SECTIONS = ("networks", "volumes", "secrets", "configs")
_MAX_FILES = 100
_MAX_EXTENDS = 100
_REMOTE = re.compile(r"[a-z]+://|git@")
_DOCUMENTS = Difference("reads only the first document of a file", "merges all of them")


def shown(path: str) -> str:
    """Return the name of a compose file in messages."""
    return "standard input" if path == "-" else path


class _File(NamedTuple):
    source: Source
    documents: Sequence[Document]


class Reader:
    def __init__(
        self,
        standard_input: str,
        interpolate: bool,
        project_name: str,
        warnings: list[str],
        stored: StoredVariables | None = None,
    ) -> None:
        self._stored = stored
        self._standard_input = standard_input
        self._interpolate = interpolate
        self._project_name = project_name
        self._warnings = warnings
        self._count = 0
        self._extended: dict[tuple[str, int], _File] = {}
        """The files to which `extends` refers, by their paths and the identities of their variables."""
        self.sources: dict[str, Source] = {}
        """By the file's name in messages."""
        self.missing: list[Use] = []
        """The uses of variables that are not set and have no default."""
        self.empty: list[Use] = []
        """Those, and the uses of empty variables without a default."""

    def read(self, project: Project, is_main: bool = True) -> Table:
        """Return the merged contents of the project's files, in their long forms. Raises InvalidArgument."""
        files = self._parse_all(project)
        self._project_name = self._project_name or self._name_of(project, files)
        result = Table(files[0].documents[0].content.place)
        if is_main and not any(document.content for file in files for document in file.documents):
            raise StackError(result.place, "", NOT_COMPOSE)
        for file in files:
            for document in file.documents:
                content = self._content(self._interpolated(document, file.source), file.source, result)
                result = merged_files(cleared(result, document.cleared), content, file.source.readings)
        for service in result.get("services", {}).values():
            if "build" in service and not service["build"].get("context"):
                service["build"] = service["build"].without()
                service["build"].put("context", str(project.folder))
        return result

    def project_name(self, project: Project) -> str:
        """Return the name that Compose gives the project. It is empty if the folder's name has no valid character."""
        return self._name_of(project, self._parse_all(project))

    def _parse_all(self, project: Project) -> list[_File]:
        return [self._parse(path, project.folder, project.variables) for path in project.paths]

    def _parse(self, path: str, folder: Path, variables: Mapping[str, str]) -> _File:
        self._count += 1
        if self._count > _MAX_FILES:
            raise InvalidArgument(
                f"{path}: the stack has more than {_MAX_FILES} files: check whether files include each other"
            )
        documents = parse(self._standard_input if path == "-" else read_file(path), shown(path))
        readings = Readings(shown(path), is_for_docker(documents[0].content), self._warnings)
        if len(documents) > 1:
            documents = readings.choose(documents[:1], documents, documents[1].content.place, "", _DOCUMENTS)
        self.sources[shown(path)] = source = Source(folder, variables, readings)
        return _File(source, documents)

    def _name_of(self, project: Project, files: Sequence[_File]) -> str:
        name = ""
        for source, documents in files:
            for content, _ in documents:
                if self._interpolate and isinstance(content.get("name"), str):
                    interpolation = Interpolation(source.variables, Readings())
                    name = text_of(interpolation.apply(content["name"], content.places["name"], "name")) or name
        return project.variables.get(PROJECT_NAME) or _normal_name(name) or _normal_name(project.folder.name)

    def _interpolated(self, document: Document, source: Source) -> Document:
        if not self._interpolate:
            return document
        interpolation = Interpolation(source.variables, source.readings, self._project_name)
        content = interpolation.apply(document.content, document.content.place)
        self.missing += interpolation.missing
        self.empty += interpolation.empty
        if self._stored is not None:
            self._stored.note_uses(interpolation.found)
        return Document(content, document.cleared)

    def _content(self, document: Document, source: Source, earlier: Table) -> Table:
        """Return a document in its long form, with all that it includes and extends."""
        included = Table(document.content.place)
        if document.content.get("include") is not None:
            _check(document.content.without(*(document.content.keys() - {"include"})))
            items = document.content["include"]
            for item, place in zip(items, items.places, strict=True):
                included = merged_files(self._included(item, place, source), included)
        known = {*earlier.get("services", ()), *included.get("services", ())}
        content = merged_files(cleared(included, document.cleared), self._long_form(document.content, source, known))
        services = content.get("services", {})
        for name in services:
            services[name] = self._with_base(services, name, source, document.cleared, ())
        return content

    def _long_form(self, content: Table, source: Source, known_services: Collection[str]) -> Table:
        content = without_empty_values(content, known_services)
        _check(content)
        if "models" in content:
            self._warnings.append(f"{content.places['models']}: models: ignored, because a cluster runs no models")
        for name, service in content.get("services", {}).items():
            normal = normal_service(service, name, source.readings)
            resolve_service_paths(normal, source.folder, source.variables)
            content["services"][name] = without_repeats(normal)
        for section in SECTIONS:
            definitions = content.get(section, {})
            for name, definition in definitions.items():
                definitions[name] = normal_definition(definition, definitions.places[name], f"{section}.{name}")
                resolve_definition_paths(definitions[name], source.folder, source.variables)
        return content.without("include", "models", "version")

    def _included(self, item: Any, place: Place, source: Source) -> Table:
        given = item if isinstance(item, Table) else Table(place, path=item)
        paths = self._local_paths(given, "path", "include", source)
        env_files = self._local_paths(given, "env_file", "include", source)
        if not paths:
            raise StackError(place, "include", "the key path is missing")
        directories = self._local_paths(given, "project_directory", "include", source)
        folder = Path(directories[0]) if directories else Path(paths[0]).parent
        variables = source.variables
        if env_files:
            variables = with_env_files(variables, list(filter(self._is_file, env_files)), self._warnings)
        elif self._is_file(str(folder / ".env")):
            variables = with_dot_env(variables, folder, self._warnings)
        content = self.read(Project(paths, folder, variables), is_main=False)
        return content.without(*(content.keys() - {"services", *SECTIONS}))

    def _is_file(self, env_file: str) -> bool:
        """Return False if the stored variables take the file's place."""
        return self._stored is None or not self._stored.replaces(env_file)

    def _local_paths(self, table: Table, name: str, key: str, source: Source) -> list[str]:
        """Return the absolute paths for a value that is a path or a list of them. `key` names `table` in errors."""
        value = table.get(name)
        items = value if isinstance(value, Items) else Items(table.place_of(name), filter(None, [value]))
        paths = []
        for written, place in zip(items, items.places, strict=True):
            if _REMOTE.match(written):
                raise StackError(place, key, "pyswarm reads only local files: download the file into the project")
            path = absolute(written, source.folder, source.variables)
            if self._stored is not None:
                self._stored.check_path(path, place)
            paths.append(path)
        return paths

    def _with_base(
        self, services: Table, name: str, source: Source, paths: Sequence[KeyPath], chain: tuple[tuple[str, str], ...]
    ) -> Table:
        """Return a service, merged with the service that it extends. `paths` are the keys that its file clears."""
        service: Table = services[name]
        if "extends" not in service:
            return service
        place, key = service.places["extends"], f"services.{name}.extends"
        if (source.readings.file, name) in chain:
            raise StackError(place, key, "the service extends itself")
        if len(chain) == _MAX_EXTENDS:
            raise StackError(place, key, f"more than {_MAX_EXTENDS} services extend each other")
        chain = (*chain, (source.readings.file, name))
        own = [path[2:] for path in paths if path[:2] == ("services", name) and path[2:]]
        given = (
            service["extends"] if isinstance(service["extends"], Table) else Table(place, service=service["extends"])
        )
        if files := self._local_paths(given, "file", key, source):
            source, documents = self._base_file(files[0], source)
            services, paths = self._bases(documents, given["service"], source), documents[-1].cleared
        if given["service"] not in services:
            raise StackError(given.place_of("service"), f"services.{given['service']}", "there is no such service")
        base = self._with_base(services, given["service"], source, paths, chain)
        return merged(cleared(base, own), service.without("extends"))  # type: ignore[no-any-return]

    def _base_file(self, path: str, extending: Source) -> _File:
        key = (path, id(extending.variables))
        if key not in self._extended:
            source, documents = self._parse(path, Path(path).parent, extending.variables)
            self._extended[key] = _File(source, [self._interpolated(document, source) for document in documents])
        return self._extended[key]

    def _bases(self, documents: Sequence[Document], name: str, source: Source) -> Table:
        """Return the service `name` and those in its file that it extends. The rest of the file need not be valid."""
        result = Table(documents[0].content.place)
        for content, paths in documents:
            services = content.get("services")
            if not isinstance(services, Table):
                continue
            if name in services and services[name] is None:
                services[name] = Table(services.places[name])
            needed: set[str] = set()
            current: Any = name
            while isinstance(current, str) and current not in needed and isinstance(services.get(current), Table):
                needed.add(current)
                base = services[current].get("extends")
                current = (None if base.get("file") else base.get("service")) if isinstance(base, Table) else base
            part = Table(content.place, services=services.without(*(services.keys() - needed)))
            result = merged_files(cleared(result, paths), self._long_form(part, source, ()))
        return result.get("services") or Table(result.place)


def _check(content: Table) -> None:
    schema.check(content)


def _normal_name(name: str) -> str:
    return re.sub(r"[^a-z0-9_-]", "", name.lower()).lstrip("_-")
