"""A manager's calls about the Docker Swarm in this node's engine: its remaining containers, and leaving it."""

import json
from urllib.parse import urlencode

import aiohttp

from core.docker import engine_swarm
from core.errors import FailedPrecondition, Unavailable
from core.transport.streams import Stream
from proto.streams_pb2 import SwarmContainersRequest, SwarmLeave
from worker.engine_calls.local_engine import EngineGone, LocalEngine
from worker.executor.docker.swarm_writers import swarm_task_of

_FILTERS = {"label": ["com.docker.swarm.task.id"], "status": ["created", "running", "paused", "restarting"]}


async def serve_swarm_leave(engine: LocalEngine, request: SwarmLeave, stream: Stream) -> None:
    """Leave the Swarm, if there is one. Raises FailedPrecondition if the engine is another node than the manager means.

    The leave is never forced, so it cannot erase a Swarm's state: on a manager of Swarm, it raises Unavailable.
    """
    try:
        async with engine.request("GET", "/info", None) as response:
            response.raise_for_status()
            info = await response.json()
        if not engine_swarm.is_active(info):
            return
        if info["Swarm"]["NodeID"] != request.node_id:
            raise FailedPrecondition(
                f"the engine of {info['Name']} is locked, or not node {request.node_id} of this Swarm: see "
                "`docker --context default info` there"
            )
        async with engine.request("POST", "/swarm/leave", None) as response:
            if response.status != 200:
                raise Unavailable(
                    f"the engine of {info['Name']} has not left Swarm (status {response.status}): check with "
                    "`docker --context default info` there that it is a worker"
                )
    except aiohttp.ClientError:
        raise EngineGone(engine.url) from None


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
