"""Runs a team's build on one of its nodes, with the team's limits and with nothing of the node or of other teams.

This manager checks the build, sends its context, and reads the image. `worker.engine_calls.builds` is the node's side.
"""

import asyncio
import json
import tarfile
from collections.abc import AsyncIterator, Mapping
from contextlib import AbstractAsyncContextManager, suppress
from io import BytesIO
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any

from core.docker.image_archive import SavedImage, read_archive
from core.errors import FailedPrecondition, PyswarmError
from core.model import Node, Team
from core.transport.streams import Stream
from core.units import format_size
from manager.rules.team_builders import architecture_of
from proto.streams_pb2 import BuildCall, BuildOptions, StreamRequest
from pyswarm.common.builds.docker import READING, Output
from pyswarm.common.builds.recipe import MAIN
from pyswarm.common.builds.ticker import ticking
from pyswarm.daemon.api.node_builds import Job, chunks_of
from pyswarm.daemon.api.team_dockerfile import Refused, TeamDockerfile, check_labels
from pyswarm.daemon.node_api import NodeStreams
from worker.engine_calls.builds import DOCKERFILE, TEAM_LABEL, messages_in

_LONGEST_BUILD = 3600
"""In seconds. This manager's other builds wait meanwhile."""
_MOST_LINES = 200_000
_MOST_OUTPUT = 32 << 20
"""The daemon keeps the output until the client has read it."""
_KILLED = 137


class ConfinedBuild:
    """Creating this object checks the job, and raises Refused. The job will run on `node`."""

    def __init__(self, job: Job, team: Team, node: Node, streams: NodeStreams) -> None:
        recipe, architecture = job.recipe, architecture_of(node)
        if recipe.urls or job.folders.keys() != {MAIN}:
            raise Refused("a URL as its context, or additional contexts")
        if job.secrets:
            raise Refused("secrets")
        self._job = job
        self._team = team
        self._node = node
        self._streams = streams
        platform = f"linux/{architecture}"
        parts = {"PLATFORM": platform, "OS": "linux", "ARCH": architecture}
        of_buildkit = {side + part: value for side in ("BUILD", "TARGET") for part, value in parts.items()}
        args = {name: value for name, value in of_buildkit.items() if name in recipe.dockerfile} | dict(recipe.args)
        self._dockerfile = TeamDockerfile(recipe.dockerfile, args, platform, f"{TEAM_LABEL}={team.id}")
        self._options = _options_for(job, team, args)

    async def __call__(self, folder: Path, output: Output) -> tuple[str, list[SavedImage]]:
        """Build the image from the context in `folder`. Return its id, and its blobs if the job needs them.

        Raises FailedPrecondition, Refused and Unavailable.
        """
        try:
            async with asyncio.timeout(_LONGEST_BUILD):
                ids = {image: await self._pull(image, output) for image in self._dockerfile.images}
                archive = await asyncio.to_thread(_pack, folder, self._dockerfile.text(ids))
                image_id = await self._build(archive, output)
                if not self._job.needs_blobs(image_id):
                    return image_id, []
                return image_id, await self._export(image_id, folder.parent, output)
        except TimeoutError:
            raise FailedPrecondition("a deployer's build on a node may take one hour") from None

    def _open(self, step: BuildCall) -> AbstractAsyncContextManager[Stream]:
        step.team_id = self._team.id
        return self._streams.open(self._node.id, StreamRequest(build_call=step))

    async def _pull(self, image: str, output: Output) -> str:
        """Let the node pull the image, and return its id."""
        output(f"Pulling {image}")
        try:
            async with self._open(BuildCall(pull=image)) as stream:
                found = json.loads(b"".join([data async for data in stream.data()]))
        except FailedPrecondition as error:
            raise FailedPrecondition(f"cannot pull {image} without a login: {error.message}") from None
        config = found.get("Config") or {}
        if config.get("OnBuild"):
            raise Refused(f"the image {image}, which has ONBUILD instructions")
        check_labels(config.get("Labels") or ())
        return str(found["Id"])

    async def _build(self, archive: Path, output: Output) -> str:
        async with self._open(BuildCall(build=self._options)) as stream:
            sending = asyncio.create_task(_send(archive, stream))  # the engine may fail before it has read all
            try:
                return await self._follow(messages_in(stream), output)
            finally:
                sending.cancel()
                await asyncio.wait([sending])

    async def _follow(self, messages: AsyncIterator[Mapping[str, Any]], output: Output) -> str:
        """Pass on the build's output, and return the image's id."""
        image_id, lines, size = "", 0, 0
        async for message in messages:
            self._check(message)
            image_id = message.get("aux", {}).get("ID", image_id)
            for line in message.get("stream", "").splitlines():
                output(line)
                lines, size = lines + 1, size + len(line)
            if lines > _MOST_LINES or size > _MOST_OUTPUT:
                raise FailedPrecondition(f"the build prints over {_MOST_LINES} lines or {format_size(_MOST_OUTPUT)}")
        return image_id

    def _check(self, message: Mapping[str, Any]) -> None:
        """Raise FailedPrecondition if this message about a build is an error."""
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

    async def _export(self, image_id: str, folder: Path, output: Output) -> list[SavedImage]:
        """Read the image from the node, and write its blobs into `folder`."""
        with (
            TemporaryFile(dir=folder) as archive,
            ticking(output, lambda: f"image: {READING}: {format_size(archive.tell())} so far"),
        ):
            async with self._open(BuildCall(save=image_id)) as stream:
                async for data in stream.data():
                    await asyncio.to_thread(archive.write, data)
            archive.seek(0)
            return await asyncio.to_thread(read_archive, archive, folder)


async def _send(archive: Path, stream: Stream) -> None:
    """Send the context. Ignore the stream's errors, because reading the response raises them too."""
    with suppress(PyswarmError):
        async for chunk in chunks_of(archive):
            await stream.send_data(chunk)
        await stream.end()


def _options_for(job: Job, team: Team, args: Mapping[str, str]) -> BuildOptions:
    """Return the options for the node. Raises Refused for each flag that is not named here."""
    name, limits = job.tags[0].partition("/")[2], team.spec.limits
    options = BuildOptions(name=name, args=args, memory_bytes=limits.memory_bytes, nano_cpus=limits.nano_cpus)
    for flag in job.recipe.flags:
        option, _, value = flag.partition("=")
        if option == "--target":
            options.target = value
        elif option == "--label":
            key, _, options.labels[key] = value.partition("=")
        elif flag == "--no-cache":
            options.no_cache = True
        elif flag == "--network=none":
            options.no_network = True
        elif flag not in ("--network=default", "--pull"):
            raise Refused(flag if option == "--network" else option)
    check_labels(options.labels)
    return options


def _pack(folder: Path, dockerfile: str) -> Path:
    """Write the context as an archive beside `folder`. The client has left out what its `.dockerignore` names."""
    added = {DOCKERFILE: dockerfile, ".dockerignore": f"{DOCKERFILE}\n.dockerignore\n"}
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
