"""Reads where a project comes from: its Git repository, and the checkout of a CI job."""

import re
import subprocess
import zlib
from collections.abc import Mapping
from functools import cache
from pathlib import Path

from core.ci import is_in_ci
from core.clock import SECOND
from pyswarm.common import api

_COMMIT = "# branch.oid "
_COMMIT_ID = re.compile("[0-9a-f]{40,64}")
_GIT_SECONDS = 10
_MAX_REMOTES = 20
_WORKSPACES = ("GITHUB_WORKSPACE", "CI_PROJECT_DIR", "CI_WORKSPACE", "BUILD_SOURCESDIRECTORY", "WORKSPACE")
"""The variables with a job's folder in GitHub Actions, GitLab, Woodpecker, Azure Pipelines and Jenkins."""


def commit_in(folder: Path) -> Mapping[str, object]:
    """Return the fields of a release with the commit of `folder`, and whether tracked files differ from it.

    Return no fields if the folder is in no repository, or if Git is missing.
    """
    lines = _git(folder, "status", "--porcelain=v2", "--branch", "--untracked-files=no").splitlines()
    for commit in (line.removeprefix(_COMMIT) for line in lines if line.startswith(_COMMIT)):
        if commit != "(initial)":
            return {"Commit": commit, "Dirty": not all(line.startswith("#") for line in lines)}
    return {}


def commit_time_in(folder: Path) -> int:
    """Return when the commit of `folder` was made, in nanoseconds since 1970; 0 if there is none."""
    seconds = _git(folder, "show", "--no-patch", "--no-show-signature", "--format=%ct", "HEAD", "--")
    return int(seconds) * SECOND if seconds.isdecimal() else 0


def is_older_than(folder: Path, commit: str, commit_time: int) -> bool:
    """Return whether the commit of `folder` is older than `commit`, which was made at `commit_time` (ns; 0 if unknown).

    The times decide only if neither descends from the other, as far as this clone knows. In CI, it is often shallow.
    """
    own = _git(folder, "rev-parse", "--verify", "--quiet", "HEAD")
    if not own or own == commit or not _COMMIT_ID.fullmatch(commit):
        return False
    ancestor = _git(folder, "merge-base", own, commit)
    if ancestor in (own, commit):
        return ancestor == own
    return 0 < commit_time_in(folder) < commit_time


@cache
def origin_of(folder: Path) -> api.Origin:
    """Return what all clones of the project have in common; see `core.model.releases.Origin`."""
    is_shallow, _, prefix = _git(folder, "rev-parse", "--is-shallow-repository", "--show-prefix").partition("\n")
    if not is_shallow:
        name = f"{folder.parent.name}/{folder.name}".encode(errors="replace").decode()
        return {"FirstCommit": "", "Remotes": [], "Folder": name}
    first_commit = ""
    if is_shallow == "false":
        first_commit = _git(folder, "rev-list", "--first-parent", "--max-parents=0", "HEAD", "--")
    settings = _git(folder, "config", "--get-regexp", r"^remote\..*\.url$").splitlines()
    remotes = {_remote_checksum(line.partition(" ")[2]) for line in settings}
    return {"FirstCommit": first_commit, "Remotes": sorted(remotes)[:_MAX_REMOTES], "Folder": f"./{prefix}"}


def _remote_checksum(url: str) -> str:
    """Return a checksum of `OWNER/NAME`, which is the same over SSH and HTTPS, and independent of credentials."""
    address = url.lower().rpartition("@")[2].rstrip("/").removesuffix(".git")
    name = "/".join(re.split("[:/]", address)[-2:])
    return f"{zlib.crc32(name.encode()):08x}"


def ci_checkout(folder: Path, environment: Mapping[str, str]) -> Path | None:
    """Return the folder that the next CI job may clean; None outside CI. `folder` is the project's."""
    if not is_in_ci(environment):
        return None
    workspace = next(filter(None, map(environment.get, _WORKSPACES)), "")
    return Path(workspace or _git(folder, "rev-parse", "--show-toplevel") or folder).resolve()


def _git(folder: Path, *arguments: str) -> str:
    """Return Git's output; an empty string if it fails or is missing."""
    command = ("git", "--no-optional-locks", *arguments)
    try:
        done = subprocess.run(
            command, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, timeout=_GIT_SECONDS, check=True
        )
    except OSError, subprocess.SubprocessError:
        return ""
    return done.stdout.decode(errors="replace").strip()
