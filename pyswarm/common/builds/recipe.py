"""The settings of a build, and the flags of `docker build` for them."""

import csv
import io
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

MAIN = ""
"""The name of the main context among the named ones."""
_READ_BY_DOCKER = re.compile(
    r"PATH|HOME|TMPDIR|GO(DEBUG|GC|MAXPROCS|MEMLIMIT)|(DOCKER|BUILDX|BUILDKIT|LD|DYLD|SSH|SSL|XDG|OTEL|GIT)_.*|.*_PROXY",
    re.IGNORECASE,
)
"""Environment variables that would change what the `docker` command does."""


@dataclass(frozen=True)
class Recipe:
    """The settings of a build, without local paths and secrets."""

    dockerfile: str = ""
    """The Dockerfile's text. If the main context is a URL, this may be empty, and `dockerfile_name` is used."""
    dockerfile_name: str = ""
    ignored: str = ""
    """The text of `.dockerignore`."""
    urls: Mapping[str, str] = field(default_factory=dict)
    """The contexts that are not folders, by their names."""
    args: Mapping[str, str] = field(default_factory=dict, repr=False)
    platform: str = ""
    """Empty for the engine's own."""
    flags: Sequence[str] = ()
    """Further flags of `docker build`, each like `--name=value`."""


@dataclass(frozen=True)
class Sources:
    """The local folders and secret files of a build."""

    folders: Mapping[str, Path] = field(default_factory=dict)
    """The contexts that are folders, by their names."""
    secrets: Mapping[str, Path | str] = field(default_factory=dict, repr=False)
    """Each secret's file or value."""


def build_arguments(
    recipe: Recipe, sources: Sources, dockerfile: Path, environment: Mapping[str, str]
) -> tuple[list[str], dict[str, str]]:
    """Return the arguments of `docker build`, and the variables to add to its `environment`.

    Values of build arguments and secrets are in the variables, because all users can read a command line.
    `dockerfile` has the text of `recipe.dockerfile`.
    """
    arguments, variables = [*recipe.flags], {}
    for name, value in recipe.args.items():
        if _READ_BY_DOCKER.fullmatch(name) and environment.get(name) != value:
            arguments.append(f"--build-arg={name}={value}")
        else:
            arguments.append(f"--build-arg={name}")
            variables[name] = value
    for number, (name, secret) in enumerate(sources.secrets.items()):
        source = f"src={secret}"
        if isinstance(secret, str):
            variable = f"PYSWARM_BUILD_SECRET_{number}"
            source, variables[variable] = f"env={variable}", secret
        arguments.append(f"--secret={_csv(f'id={name}', source)}")
    contexts = {**recipe.urls, **sources.folders}
    arguments += [f"--build-context={name}={place}" for name, place in contexts.items() if name != MAIN]
    if recipe.platform:
        arguments.append(f"--platform={recipe.platform}")
    arguments.append(f"--file={dockerfile if recipe.dockerfile else recipe.dockerfile_name}")
    return [*arguments, "--", str(contexts[MAIN])], variables


def _csv(*fields: str) -> str:
    text = io.StringIO()
    csv.writer(text, lineterminator="").writerow(fields)
    return text.getvalue()
