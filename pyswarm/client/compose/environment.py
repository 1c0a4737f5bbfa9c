"""Resolves the environment and the labels of a merged service: their files, and variables without a value."""

import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from core.errors import InvalidArgument
from pyswarm.client.compose.document import Place, StackError, Table
from pyswarm.client.compose.dotenv import Assignment, MalformedLine, assignments
from pyswarm.client.compose.interpolation import Use
from pyswarm.client.compose.project import Source, read_file
from pyswarm.client.compose.readings import Difference, Readings
from pyswarm.client.compose.section import Section
from pyswarm.client.compose.stored import StoredVariables
from pyswarm.client.inputs.env_file import EnvFileError, variables_by_line

_Lines = dict[int, tuple[str, str]]

_MAX_LINES_SHOWN = 10
_PRECEDENCE = Difference("prefers the `env_file` of a later compose file", "prefers `environment`")
_QUOTES = Difference("keeps the quotes in the value", "removes them")
_COMMENT = Difference("keeps ` #` and the text after it in the value", "removes them as a comment")
_DOLLAR = Difference("keeps each `$` in the value", "replaces variables and `$$`")
_NAME_ONLY = Difference("takes the value only from the command's environment", "also looks in `.env`")
_SPACES = Difference("keeps spaces around the value and splits only at `=`", "removes them and also splits at `:`")


@dataclass(frozen=True)
class Resolver:
    sources: Mapping[str, Source]
    """By the file's name in messages."""
    order: Sequence[str]
    """The names of the compose files that the command was given."""
    process_environment: Mapping[str, str]
    escape: bool
    """Whether to write the dollar signs in the files as `$$`."""
    stored: StoredVariables | None = None
    empty: list[Use] = field(default_factory=list)
    """Collects the names under `environment` and `args` without a value, and the empty values of env files."""

    def resolve(self, service: Section) -> None:
        """Replace `env_file` and `label_file` by their contents. Raises StackError."""
        self._environment(service)
        self._labels(service)
        for key in ("env_file", "label_file"):
            service.table.pop(key, None)

    def _environment(self, service: Section) -> None:
        if "env_file" not in service and "environment" not in service:
            return
        own = service.section("environment").table.without()
        stated = {name for name, value in own.items() if value is not None}
        for name, value in own.items():
            if value is None:
                own[name] = self.sources[own.places[name].file].variables.get(name)
        given = {name: value for name, value in own.items() if value is not None}
        result = Table(own.place)
        for file in service.sections("env_file"):
            source = self.sources[file.table.place.file]
            for name, value in self._env_file(file, source, {**given, **source.variables}, result):
                result.put(name, value, file.table.place)
        for name, value in result.items():
            result[name] = self._escaped(value)
        for name, value in own.items():
            place, listed = own.places[name], result.places.get(name)
            if listed and self._is_later(listed.file, place.file):
                key = f"{service.path}.environment.{name}"
                value = self.sources[listed.file].readings.choose(result[name], value, place, key, _PRECEDENCE)
            result.put(name, value, place)
        service.table.put("environment", result, result.place)
        for name, value in result.items():
            if not value and name not in stated:
                self.empty.append(Use(result.places[name], f"{service.path}.environment.{name}", name, ""))

    def _env_file(
        self, file: Section, source: Source, variables: Mapping[str, str], earlier: Mapping[str, str]
    ) -> list[tuple[str, str]]:
        path, key = file.text("path"), file.path.rpartition("[")[0]
        if self.stored is not None and self.stored.replaces(path):
            return list(self.stored.values.items())
        if file.flag("required") is False and not os.path.exists(path):
            return []
        if file.text("format") not in ("", "raw"):
            file.fail("format", f"must be raw, not {file.text('format')!r}")
        text = _text(path, file.table.place, key)
        try:
            if file.text("format"):
                return list(variables_by_line(text, path, variables).values())
            try:
                docker: _Lines | EnvFileError = variables_by_line(text, path, self.process_environment)
            except EnvFileError as error:
                docker = error
            try:
                compose: list[Assignment] | StackError = assignments(text, path, variables, earlier)
            except StackError as error:
                compose = error
            return _chosen(docker, compose, source.readings)
        except EnvFileError as error:
            raise StackError(file.table.place, key, error.message) from None

    def _labels(self, service: Section) -> None:
        if "label_file" not in service:
            return
        files, own = service.table["label_file"], service.section("labels").table
        result = Table(own.place)
        for path, place in zip(files, files.places, strict=True):
            found = assignments(_text(path, place, f"{service.path}.label_file"), path, result, {})
            for name, value in _values(found, self.sources[place.file].readings):
                result.put(name, value, place)
        for name, value in result.items():
            result[name] = self._escaped(value)
        for name, value in own.items():
            result.put(name, value, own.places[name])
        service.table.put("labels", result, result.place)

    def _escaped(self, value: str) -> str:
        return value.replace("$", "$$") if self.escape else value

    def _is_later(self, file: str, other: str) -> bool:
        return file in self.order and other in self.order[: self.order.index(file)]


def _text(path: str, place: Place, key: str) -> str:
    try:
        return read_file(path)
    except InvalidArgument as error:
        raise StackError(place, key, error.message) from None


def _chosen(
    docker: _Lines | EnvFileError, compose: list[Assignment] | StackError, readings: Readings
) -> list[tuple[str, str]]:
    """Return an env file's variables in the compose file's reading. If the file is malformed there, use the other."""
    if isinstance(compose, StackError):
        if isinstance(docker, EnvFileError):
            raise docker if readings.like_docker else compose
        if not readings.like_docker:
            if not isinstance(compose, MalformedLine):
                raise compose
            readings.warnings.append(
                f"{compose.message}; Compose refuses the file, so it is read as by `docker stack`, which keeps quotes, "
                "comments and `$` in all values"
            )
        return list(docker.values())
    if isinstance(docker, EnvFileError):
        if readings.like_docker:
            readings.warnings.append(
                f"{docker.message}; `docker stack` refuses the file, so it is read as by Compose, which removes quotes "
                "and comments and replaces variables in all values"
            )
        return list(_values(compose, readings))
    _warn_of_differences(docker, compose, readings)
    return list(docker.values() if readings.like_docker else _values(compose, readings))


def _values(found: Sequence[Assignment], readings: Readings) -> Iterator[tuple[str, str]]:
    for assignment in found:
        readings.warnings.extend(assignment.warnings())
        if assignment.value is not None:
            yield assignment.name, assignment.value


def _warn_of_differences(docker: _Lines, compose: Sequence[Assignment], readings: Readings) -> None:
    """Add one warning for each kind of difference, with its lines."""
    places: dict[Difference, list[Place]] = {}
    for item in compose:
        if docker.get(item.place.line) != (None if item.value is None else (item.name, item.value)):
            places.setdefault(_difference(item.written), []).append(item.place)
    for difference, (first, *others) in places.items():
        lines = ", ".join(str(place.line) for place in others[:_MAX_LINES_SHOWN])
        more = f" and {len(others) - _MAX_LINES_SHOWN} more" if len(others) > _MAX_LINES_SHOWN else ""
        readings.warn(first, lines and f"also in line {lines}{more}", difference)


def _difference(written: str | None) -> Difference:
    if written is None:
        return _NAME_ONLY
    if written.startswith(("'", '"')):
        return _QUOTES
    return _COMMENT if " #" in written else _DOLLAR if "$" in written else _SPACES
