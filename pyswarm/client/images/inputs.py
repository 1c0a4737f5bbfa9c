"""Reads what a build depends on, and computes a digest of it."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import cached_property, partial
from pathlib import Path

from core.docker.oci import canonical_json, digest_of
from core.errors import FailedPrecondition, InvalidArgument
from core.text import decode
from pyswarm.client.compose.builds import Build
from pyswarm.client.images.context import UMASKS, Context
from pyswarm.client.images.dockerignore import Ignored
from pyswarm.client.inputs.files import dockerfile_of
from pyswarm.common.builds.recipe import MAIN, Recipe, Sources

_MAX_FILE = 256 << 10
"""The maximum size of a Dockerfile, a `.dockerignore` and a secret, in bytes."""


class Inputs:
    """The inputs of one build. Raises FailedPrecondition and InvalidArgument if a file is missing or invalid."""

    def __init__(self, build: Build, tag: str) -> None:
        self.build = build
        self.tags = [tag]
        """The image's names in the engine that builds it."""
        self.bases: list[Inputs] = []
        """The builds whose images this build uses."""
        folders = {name: Path(place) for name, place in build.contexts.items() if place.startswith("/")}
        if missing := [folder for folder in folders.values() if not folder.is_dir()]:
            raise FailedPrecondition(f"the context {missing[0]} is not a folder")
        self.sources = Sources(folders, build.secrets)
        for secret in build.secrets.values():
            if isinstance(secret, Path):
                read_small_file(secret)
        dockerfile = dockerfile_of(build.contexts[MAIN], build.dockerfile)
        ignore_files = {name: folder / ".dockerignore" for name, folder in folders.items()}
        if dockerfile and (own := dockerfile.with_name(f"{dockerfile.name}.dockerignore")).is_file():
            ignore_files[MAIN] = own
        texts = {name: _read_text(path) for name, path in ignore_files.items() if path.is_file()}
        self._ignored = {name: _ignored(texts.get(name, ""), path) for name, path in ignore_files.items()}
        self.recipe = Recipe(
            dockerfile=_read_text(dockerfile) if dockerfile else build.inline,
            dockerfile_name=build.dockerfile,
            ignored=texts.get(MAIN, ""),
            urls={name: place for name, place in build.contexts.items() if name not in folders},
            args=build.args,
            flags=[*build.settings, *build.options],
        )
        if dockerfile and not self.recipe.dockerfile:
            raise InvalidArgument(f"{dockerfile} is empty")

    @cached_property
    def contexts(self) -> dict[str, Context]:
        """The folders, by their names. Raises FailedPrecondition if one is too large or not readable."""
        return {name: Context(folder, self._ignored[name]) for name, folder in self.sources.folders.items()}

    @cached_property
    def digest(self) -> str:
        """A digest that is equal on each machine with the same files; empty if not all inputs can be read.

        As in Docker's cache, the values of secrets do not count. Neither does the content of a base image.
        """
        return self._digest(lambda context: context.digest)

    @cached_property
    def equivalent_digests(self) -> set[str]:
        """`digest`, and those of the same files in checkouts with other umasks; empty without a digest."""
        if not self.digest:
            return set()
        others = (self._digest(partial(Context.digest_with, umask=umask)) for umask in UMASKS)
        return {self.digest, *others}

    def world_writable_folders(self) -> list[Path]:
        if not self.digest:  # the folders may be unreadable
            return []
        return [self.sources.folders[name] for name, context in self.contexts.items() if context.is_world_writable]

    def _digest(self, of_context: Callable[[Context], str]) -> str:
        bases = [base._digest(of_context) for base in self.bases]
        if not all(bases) or not all(url.startswith("docker-image://") for url in self.recipe.urls.values()):
            return ""
        try:
            folders = {name: of_context(context) for name, context in self.contexts.items()}
        except FailedPrecondition:  # BuildKit reads only the files that it needs, so the build may still succeed
            return ""
        build, recipe = self.build, self.recipe
        settings = (recipe.dockerfile, recipe.urls, build.args, sorted(build.secrets), build.platforms, build.settings)
        return digest_of(canonical_json([folders, bases, *settings]))

    def is_unchanged(self) -> bool:
        """Return whether `digest` exists, and still describes the files."""
        return (
            bool(self.digest)
            and not any(context.has_changed() for context in self.contexts.values())
            and all(base.is_unchanged() for base in self.bases)
        )

    def recipe_for(self, platform: str, flags: Sequence[str]) -> Recipe:
        # `--pull` would look for the images of other services in a registry.
        chosen = [flag for flag in (*self.recipe.flags, *flags) if flag != "--pull" or not self.bases]
        return replace(self.recipe, platform=platform, flags=chosen)


def read_small_file(path: Path) -> bytes:
    try:
        with path.open("rb") as file:
            data = file.read(_MAX_FILE + 1)
    except OSError as error:
        raise FailedPrecondition(f"cannot read {path}: {error.strerror}") from None
    if len(data) > _MAX_FILE:
        raise InvalidArgument(f"{path} has more than {_MAX_FILE >> 10} KiB")
    return data


def _read_text(path: Path) -> str:
    data = read_small_file(path)
    # Converting is not enough: Docker reads some ignore files itself, and would copy what they exclude.
    if b"\0" in data:
        raise InvalidArgument(f"Docker cannot read {path}, which seems to have UTF-16 text: save it as UTF-8")
    if b"\r" in data.strip() and b"\n" not in data:
        raise InvalidArgument(f"Docker reads {path} as one line: save it with line feeds, not only carriage returns")
    return decode(data, errors="replace")


def _ignored(text: str, path: Path) -> Ignored:
    try:
        return Ignored(text)
    except InvalidArgument as error:
        raise InvalidArgument(f"{path}: {error.message}") from None
