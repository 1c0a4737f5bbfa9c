"""Writes to the managers' copies of the history, and reads from them."""

import asyncio

from core.errors import PyswarmError, Unavailable
from core.model import NodeState, Role
from manager.state.store import View
from proto.streams_pb2 import StreamRequest
from proto.usage_pb2 import UsageHistory, UsageHistoryRequest, UsageMinute
from pyswarm.daemon.node_api import NodeStreams

_TIMEOUT = 10.0


async def write_copies(streams: NodeStreams, view: View, minute: UsageMinute) -> None:
    """Send the points to each manager. Raises Unavailable if none has stored them."""
    await _ask_managers(streams, view, StreamRequest(usage_minute=minute))


async def read_copies(streams: NodeStreams, view: View, object_id: str) -> UsageHistory:
    """Return the points that any manager has of a service or node. Raises Unavailable if none responds."""
    request = StreamRequest(usage_history=UsageHistoryRequest(id=object_id))
    history = UsageHistory()
    for response in await _ask_managers(streams, view, request):
        history.MergeFromString(response)
    return history


async def _ask_managers(streams: NodeStreams, view: View, request: StreamRequest) -> list[bytes]:
    responses = []
    errors = []

    async def ask(node_id: str) -> None:
        try:
            async with asyncio.timeout(_TIMEOUT), streams.open(node_id, request) as stream:
                responses.append(b"".join([data async for data in stream.data()]))
        except PyswarmError as error:
            errors.append(error.message)
        except TimeoutError:
            errors.append(f"no manager has responded within {_TIMEOUT:g} s")

    managers = (node for node in view.nodes() if node.role is Role.MANAGER and node.status.state is not NodeState.DOWN)
    await asyncio.gather(*(ask(node.id) for node in managers))
    if errors and not responses:
        raise Unavailable(errors[0])
    return responses
