"""Tells a manager which containers of Docker Swarm this node still has. Swarm forgets tasks before they have ended."""

import json
from urllib.parse import urlencode

import aiohttp

from core.streams import Stream
from proto.streams_pb2 import SwarmContainersRequest
from worker.engine_calls.local_engine import EngineGone, LocalEngine
from worker.executor.docker.swarm_writers import swarm_task_of

_FILTERS = {"label": ["com.docker.swarm.task.id"], "status": ["created", "running", "paused", "restarting"]}


async def serve_swarm_containers(engine: LocalEngine, _: SwarmContainersRequest, stream: Stream) -> None:
    """Send a JSON list of the containers that have not ended. Raises Unavailable if the engine does not answer."""
    query = urlencode({"all": 1, "filters": json.dumps(_FILTERS)})
    try:
        async with engine.request("GET", f"/containers/json?{query}", None) as response:
            response.raise_for_status()
            entries = await response.json()
    except aiohttp.ClientError:
        raise EngineGone(engine.url) from None
    found = ((entry["State"], swarm_task_of(entry)) for entry in entries)
    listed = [{"TaskID": task.id, "Service": task.service, "State": state} for state, task in found if task]
    await stream.send_data(json.dumps(listed).encode())
