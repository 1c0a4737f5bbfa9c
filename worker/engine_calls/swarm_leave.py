"""Makes this node's Docker Engine leave its Docker Swarm, at a manager's request."""

import aiohttp

from core import engine_swarm
from core.errors import FailedPrecondition, Unavailable
from core.streams import Stream
from proto.streams_pb2 import SwarmLeave
from worker.engine_calls.local_engine import EngineGone, LocalEngine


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
