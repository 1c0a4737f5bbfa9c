"""A stack's stored variables, which take the place of the project's `.env`.

Other people can change them. So they must not choose a file outside the project, such as a key in the user's home
folder, which the command would then send to the cluster.
"""

import os
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from core.errors import InvalidArgument
from pyswarm.client.compose.document import KeyWarning, Place, Table
from pyswarm.client.compose.interpolation import PROJECT_NAME, Use
from pyswarm.client.compose.relative_paths import PROJECT_PATH

NOT_INTERPOLATED = ("HOME", PROJECT_NAME)
"""They would change the meaning of `~`, and the stack's name. Only `env_file: .env` passes them on."""
_LOCAL_URL = re.compile(r"^(oci-layout|file)://")
_CACHE_FOLDER = re.compile(r"\bsrc=([^,]+)", re.IGNORECASE)

_Paths = Iterator[tuple[str, Place]]


@dataclass
class StoredVariables:
    values: Mapping[str, str] = field(repr=False)
    root: Path
    """The project's folder, as it is found without these variables."""
    folders: Collection[Path]
    """Those whose `.env` is replaced."""
    trusted: Collection[str]
    """The names of the variables from the shell and `--env-file`. Any other may be made of stored values."""
    uses: list[Use] = field(default_factory=list, repr=False)
    """Those of the variables that are not trusted, in the files that have been read."""
    _names: dict[Place, list[str]] = field(default_factory=dict)

    def replaces(self, path: str) -> bool:
        """Return whether the path means the project's `.env`."""
        folder, name = os.path.split(path)
        return name == ".env" and "\0" not in folder and Path(os.path.realpath(folder)) in self.folders

    def note_uses(self, uses: Iterable[Use]) -> None:
        """Record the places in compose files that have a variable."""
        for use in uses:
            if use.name not in self.trusted and use.name != PROJECT_NAME:
                self.uses.append(use)
                self._names.setdefault(use.place, []).append(use.name)

    def values_in(self, name: str, value: str, place: Place) -> list[str]:
        """Return the stored values that may be parts of a service's variable."""
        if self.values.get(name) == value:
            return [value]
        return [self.values[used] for used in self._names.get(place, ()) if used in self.values]

    def check_path(self, path: str, place: Place) -> None:
        """Raise InvalidArgument if the path is outside the project, and its line has a stored variable."""
        if place in self._names:
            require_inside(self.root, path, self._names[place][-1], f"{place}: ")

    def check_stack(self, services: Collection[Table], definitions: Iterable[Table]) -> Iterator[str]:
        """Check all paths of services, secrets and configs. Yield a warning for each that needs `.env` as a file."""
        for file in (file for service in services for file in service.get("env_file") or ()):
            self.check_path(file["path"], file.place_of("path"))
        paths = [(item["file"], item.place_of("file")) for item in definitions if item.get("file")]
        for service in services:
            paths += _paths_of_service(service)
        for path, place in paths:
            self.check_path(path, place)
            if self.replaces(path):
                yield KeyWarning(
                    place, "", "this is your own file .env, not the stored variables: use `env_file: .env` for those"
                )


def require_inside(root: Path, path: str, variable: str, where: str = "") -> None:
    """Raise InvalidArgument if the path leaves `root`, also through a link."""
    if "\0" in path or not Path(os.path.realpath(path)).is_relative_to(root):
        raise InvalidArgument(
            f"{where}the stored variable {variable} cannot choose a file outside the project ({root}): use a path "
            f"in the project, or set {variable} in your shell"
        )


def _paths_of_service(service: Table) -> _Paths:
    """Yield the paths that the command may read, except env files. Other bind mounts are paths on the nodes."""
    for volume in service.get("volumes") or ():
        if volume.get(PROJECT_PATH):
            yield volume["source"], volume.place_of("source")
    if files := service.get("label_file"):
        yield from zip(files, files.places, strict=True)
    if build := service.get("build"):
        paths = ((_LOCAL_URL.sub("", path), place) for path, place in _paths_of_build(build))
        yield from ((path, place) for path, place in paths if path.startswith(("/", ".")))


def _paths_of_build(build: Table) -> _Paths:
    yield build["context"], build.place_of("context")
    if build.get("dockerfile"):
        yield os.path.join(build["context"], build["dockerfile"]), build.place_of("dockerfile")
    for table in filter(None, (build.get("additional_contexts"), build.get("ssh"))):
        for name, paths in table.items():
            yield from ((path, table.place_of(name)) for path in (paths or "").split(","))
    if caches := build.get("cache_from"):
        for cache, place in zip(caches, caches.places, strict=True):
            yield from ((os.path.abspath(path), place) for path in _CACHE_FOLDER.findall(cache))
