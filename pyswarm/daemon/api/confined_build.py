"""Runs a team's build in the node's engine, with the team's limits and with nothing of the node or of other teams.

It uses the engine's legacy builder, because BuildKit ignores limits, and shares its cache mounts among all builds. It
calls the API and not the `docker` command, which has root's logins, and would get the arguments as its environment.
"""

import asyncio
import json
import tarfile
from collections.abc import Mapping
from contextlib import aclosing, suppress
from io import BytesIO
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode

from core.errors import FailedPrecondition
from core.model import Team
from core.units import format_size
from pyswarm.common.builds.docker import Output
from pyswarm.common.builds.recipe import MAIN
from pyswarm.daemon.api.node_builds import Job, chunks_of
from pyswarm.daemon.api.team_dockerfile import Refused, TeamDockerfile, check_labels
from worker.engine_calls.local_engine import LocalEngine

_DOCKERFILE = ".pyswarm-dockerfile"
_CACHE_LABEL = "build.pyswarm.team"
"""Each stage begins with this label and the team's id. So no step of another team is a match in the cache."""
_CACHE_TIME = "24h"
_LONGEST_BUILD = 3600
"""In seconds. All other builds on the node wait meanwhile."""
_MOST_LINES = 200_000
_MOST_OUTPUT = 32 << 20
"""The daemon keeps the output until the client has read it."""
_INSPECT_SECONDS = 20
_CPU_PERIOD = 100_000
"""In microseconds."""
_KILLED = 137
_PARAMETERS: Mapping[str, Mapping[str, str]] = {
    "--no-cache": {"nocache": "1"},
    "--network=none": {"networkmode": "none"},
    "--network=default": {},
    "--pull": {},
}
"""With `--target` and `--label`, these are all flags that a team may use."""


class ConfinedBuild:
    """Creating this object checks the job, and raises Refused. `architecture` is the engine's."""

    def __init__(self, job: Job, team: Team, engine: LocalEngine, architecture: str) -> None:
        recipe, platform = job.recipe, f"linux/{architecture}"
        if recipe.urls or job.folders.keys() != {MAIN}:
            raise Refused("a URL as its context, or additional contexts")
        if job.secrets:
            raise Refused("secrets")
        if recipe.platform not in ("", platform):
            raise Refused(f"the platform {recipe.platform}, because the node has {platform}")
        self._team = team
        self._engine = engine
        self._mark = f"{_CACHE_LABEL}={team.id}"
        parts = {"PLATFORM": platform, "OS": "linux", "ARCH": architecture}
        of_buildkit = {side + part: value for side in ("BUILD", "TARGET") for part, value in parts.items()}
        args = {name: value for name, value in of_buildkit.items() if name in recipe.dockerfile} | dict(recipe.args)
        self._dockerfile = TeamDockerfile(recipe.dockerfile, args, platform, self._mark)
        self._query = {"version": "1", "dockerfile": _DOCKERFILE, "forcerm": "1", "t": job.tags[0]}
        self._query |= {"buildargs": json.dumps(args), **_parameters_for(job), **_limits_of(team)}

    async def __call__(self, folder: Path, output: Output) -> str:
        """Build the image from the context in `folder`, and return its id. Raises FailedPrecondition and Refused."""
        try:
            async with asyncio.timeout(_LONGEST_BUILD):
                await self._prune()
                ids = {image: await self._pull(image, output) for image in self._dockerfile.images}
                archive = await asyncio.to_thread(_pack, folder, self._dockerfile.text(ids))
                return await self._build(archive, output)
        except TimeoutError:
            raise FailedPrecondition("a deployer's build on a node may take one hour") from None

    async def _prune(self) -> None:
        """Remove the team's earlier stages and builds. They are its cache, which the node's clean-up does not know."""
        filters = {"dangling": ["true"], "label": [self._mark], "until": [_CACHE_TIME]}
        path = f"/images/prune?{urlencode({'filters': json.dumps(filters)})}"
        with suppress(FailedPrecondition):  # the engine runs one such call at a time
            async for _ in self._engine.progress(path):
                pass

    async def _pull(self, image: str, output: Output) -> str:
        """Pull the image without a login, even if the node has it, and return its id."""
        output(f"Pulling {image}")
        try:
            async with aclosing(self._engine.progress(f"/images/create?{urlencode({'fromImage': image})}")) as messages:
                async for message in messages:
                    self._check(message)
        except FailedPrecondition as error:
            raise FailedPrecondition(f"cannot pull {image} without a login: {error.message}") from None
        found = await self._engine.inspect(f"/images/{quote(image, safe='/:@')}/json", _INSPECT_SECONDS)
        if not found:
            raise FailedPrecondition(f"the image {image} was removed from the node after its pull: try again")
        config = found.get("Config") or {}
        if config.get("OnBuild"):
            raise Refused(f"the image {image}, which has ONBUILD instructions")
        check_labels(config.get("Labels") or ())
        return str(found["Id"])

    async def _build(self, archive: Path, output: Output) -> str:
        image_id, lines, size = "", 0, 0
        async with aclosing(self._engine.progress(f"/build?{urlencode(self._query)}", chunks_of(archive))) as messages:
            async for message in messages:
                self._check(message)
                image_id = message.get("aux", {}).get("ID", image_id)
                for line in message.get("stream", "").splitlines():
                    output(line)
                    lines, size = lines + 1, size + len(line)
                if lines > _MOST_LINES or size > _MOST_OUTPUT:
                    raise FailedPrecondition(
                        f"the build prints over {_MOST_LINES} lines or {format_size(_MOST_OUTPUT)}"
                    )
        return image_id

    def _check(self, message: Mapping[str, Any]) -> None:
        """Raise FailedPrecondition if this message about a pull or a build is an error."""
        error, team = message.get("errorDetail"), self._team.spec
        if not error:
            return
        text = error["message"]
        if error.get("code") == _KILLED and team.limits.memory_bytes:
            text += (
                "; the step was killed, probably at the team's memory limit, which an admin can raise with "
                f"`pyswarm team update {team.name} --default-memory SIZE`"
            )
        raise FailedPrecondition(text)


def _parameters_for(job: Job) -> dict[str, str]:
    parameters: dict[str, str] = {}
    labels: dict[str, str] = {}
    for flag in job.recipe.flags:
        name, _, value = flag.partition("=")
        if name == "--target":
            parameters["target"] = value
        elif name == "--label":
            key, _, labels[key] = value.partition("=")
        elif flag in _PARAMETERS:
            parameters |= _PARAMETERS[flag]
        else:
            raise Refused(flag if name == "--network" else name)
    check_labels(labels)
    return parameters | {"labels": json.dumps(labels)}


def _limits_of(team: Team) -> dict[str, str]:
    limits = team.spec.limits
    found: dict[str, str] = {}
    if limits.memory_bytes:
        found |= {"memory": str(limits.memory_bytes), "memswap": str(limits.memory_bytes)}
    if limits.nano_cpus:
        found |= {"cpuperiod": str(_CPU_PERIOD), "cpuquota": str(limits.nano_cpus * _CPU_PERIOD // 10**9)}
    return found


def _pack(folder: Path, dockerfile: str) -> Path:
    """Write the context as an archive beside `folder`. The client has left out what its `.dockerignore` names."""
    added = {_DOCKERFILE: dockerfile, ".dockerignore": f"{_DOCKERFILE}\n.dockerignore\n"}
    archive = folder.with_suffix(".tar")
    with tarfile.open(archive, "w") as tar:
        for parent, folders, files in folder.walk():
            for path in (parent / name for name in sorted((*folders, *files))):
                if (relative := path.relative_to(folder)).parts[0] not in added:
                    tar.add(path, relative, recursive=False)
        for name, text in added.items():
            data, member = text.encode(errors="replace"), tarfile.TarInfo(name)
            member.size = len(data)
            tar.addfile(member, BytesIO(data))
    return archive
