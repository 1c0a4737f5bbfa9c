"""Runs the steps of a team's build in this node's engine, for the manager that has checked the build.

It uses the engine's legacy builder, because BuildKit ignores limits, and shares its cache mounts among all builds. It
calls the API and not the `docker` command, which has root's logins, and would get the arguments as its environment.
The node writes each request itself, so a manager can pass no other path or option.
"""

import json
from collections.abc import AsyncIterator, Mapping
from contextlib import suppress
from typing import Any
from urllib.parse import quote, urlencode

from core.docker.images import BUILD_REGISTRY
from core.errors import FailedPrecondition, InvalidArgument, PermissionDenied, Unavailable
from core.transport.streams import Stream
from proto.streams_pb2 import BuildCall, BuildOptions
from worker.engine.client import json_lines
from worker.engine_calls.local_engine import EngineGone, LocalEngine

DOCKERFILE = ".pyswarm-dockerfile"
TEAM_LABEL = "build.pyswarm.team"
"""Each stage begins with this label and the team's id. So no step of another team is a match in the cache."""
_CACHE_TIME = "24h"
_INSPECT_SECONDS = 20
_CPU_PERIOD = 100_000
"""In microseconds."""


async def serve_build_call(engine: LocalEngine, call: BuildCall, stream: Stream) -> None:
    """Run the step, and send its result. Raises FailedPrecondition with the engine's error."""
    try:
        match call.WhichOneof("step"):
            case "pull":
                await _pull(engine, call.pull, stream)
            case "build":
                await _prune(engine, call.team_id)
                await _build(engine, call.build, stream)
            case "save":
                await _save(engine, call.save, call.team_id, stream)
            case _:
                raise InvalidArgument("malformed BuildCall: it has no step")
    except EngineGone:
        raise Unavailable("the Docker Engine on the build's node does not answer: is it running?") from None


def messages_in(stream: Stream) -> AsyncIterator[dict[str, Any]]:
    """Return the engine's messages in the node's response to the step `build`."""
    return json_lines(stream.data())


async def _pull(engine: LocalEngine, image: str, stream: Stream) -> None:
    """Pull the image without a login, even if the node has it, and send its description."""
    async with engine.output("POST", f"/images/create?{urlencode({'fromImage': image})}") as chunks:
        async for message in json_lines(chunks):
            if error := message.get("errorDetail"):
                raise FailedPrecondition(error["message"])
    await stream.send_data(json.dumps(await _inspect(engine, image)).encode())


async def _prune(engine: LocalEngine, team_id: str) -> None:
    """Remove the team's earlier stages and builds. They are its cache, which the node's clean-up does not know."""
    filters = {"dangling": ["true"], "label": [f"{TEAM_LABEL}={team_id}"], "until": [_CACHE_TIME]}
    with suppress(FailedPrecondition):  # the engine runs one such call at a time
        async with engine.output("POST", f"/images/prune?{urlencode({'filters': json.dumps(filters)})}"):
            pass


async def _build(engine: LocalEngine, options: BuildOptions, stream: Stream) -> None:
    query = {"version": "1", "dockerfile": DOCKERFILE, "forcerm": "1", "t": f"{BUILD_REGISTRY}/{options.name}"}
    query |= {"buildargs": json.dumps(dict(options.args)), "labels": json.dumps(dict(options.labels))}
    query |= {"target": options.target, "nocache": str(int(options.no_cache))}
    if options.no_network:
        query["networkmode"] = "none"
    if options.memory_bytes:
        query |= {"memory": str(options.memory_bytes), "memswap": str(options.memory_bytes)}
    if options.nano_cpus:
        query |= {"cpuperiod": str(_CPU_PERIOD), "cpuquota": str(options.nano_cpus * _CPU_PERIOD // 10**9)}
    async with engine.output("POST", f"/build?{urlencode(query)}", stream.data()) as chunks:
        async for data in chunks:
            await stream.send_data(data)


async def _save(engine: LocalEngine, image: str, team_id: str, stream: Stream) -> None:
    found = await _inspect(engine, image)
    labels = (found.get("Config") or {}).get("Labels") or {}
    if labels.get(TEAM_LABEL) != team_id:
        raise PermissionDenied(f"the image {image} lacks its team's label {TEAM_LABEL}: a build must not change it")
    async with engine.output("GET", f"/images/{found['Id']}/get") as chunks:
        async for data in chunks:
            await stream.send_data(data)


async def _inspect(engine: LocalEngine, image: str) -> Mapping[str, Any]:
    found = await engine.inspect(f"/images/{quote(image, safe='/:@')}/json", _INSPECT_SECONDS)
    if not found:
        raise FailedPrecondition(f"the image {image} was just removed from the node: try again")
    return found
