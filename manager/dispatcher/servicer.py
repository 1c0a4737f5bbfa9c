"""The dispatcher's RPCs. The server needs an AccessInterceptor, which authorizes calls and maps errors to gRPC
statuses."""

import asyncio
from collections.abc import AsyncIterator, Awaitable
from typing import Any

from core.errors import DeadlineExceeded, Internal, InvalidArgument, PyswarmError
from core.logs import logger
from core.transport.batching import unbatch
from identity.access import Context, peer_identity
from manager.dispatcher.dispatcher import Dispatcher
from manager.dispatcher.leader_term import LeaderTerm
from manager.dispatcher.nodes import read_machine, read_register
from manager.dispatcher.session import AgentSession
from manager.streams.logbroker import LogBroker
from proto import dispatcher_pb2 as pb
from proto import dispatcher_pb2_grpc

_REGISTER_LIMIT = 120.0
"""The seconds within which the first message has to arrive."""

log = logger("manager.dispatcher")


class DispatcherServicer(dispatcher_pb2_grpc.DispatcherServicer):
    def __init__(self, dispatcher: Dispatcher[Any], logs: LogBroker) -> None:
        self._dispatcher = dispatcher
        self._logs = logs

    async def Session(
        self, request_iterator: AsyncIterator[pb.AgentMessage], context: Context
    ) -> AsyncIterator[pb.DispatcherMessage]:
        """Serve one agent's session. The first message must be a registration."""
        requests = aiter(request_iterator)
        first = await _first(requests)
        identity = peer_identity(context)
        description, machine = read_register(first, context.peer())
        second: asyncio.Future[pb.AgentMessage | None] | None = None
        try:
            if first.standby:
                second = asyncio.ensure_future(anext(requests, None))
                await self._dispatcher.stand_by(identity.node_id, description, machine.addr, second)
            term, session = await self._dispatcher.register(identity, description, machine, first)
        except BaseException:
            if second is not None:
                second.cancel()
            raise
        # A second message that has arrived already only asked for a response.
        reading = anext(requests, None) if second is None or second.done() else second
        reader = asyncio.create_task(_read(term, session, reading, requests))
        del first, second, reading, description  # free their memory, because a session can last for months
        if self._dispatcher.sessions.get(session.node_id) is session:
            self._logs.session_opened(session)
        try:
            async for message in session.messages():
                yield message
                del message  # free its memory while the session waits
        finally:
            reader.cancel()
            term.session_ended(session)
            self._logs.session_closed(session)

    async def CheckMachine(self, request: pb.CheckMachineRequest, context: Context) -> pb.CheckMachineResponse:
        """Respond without an error if the calling machine may act as its node."""
        machine = read_machine(request, context.peer(), request.is_clone)
        self._dispatcher.check_machine(peer_identity(context).node_id, machine)
        return pb.CheckMachineResponse()

    async def PublishLogs(
        self, request_iterator: AsyncIterator[pb.PublishLogsRequest], context: Context
    ) -> pb.PublishLogsResponse:
        """Receive requested log lines from a node."""
        node_id = peer_identity(context).node_id
        await self._logs.receive(node_id, self._of_session(node_id, request_iterator))
        return pb.PublishLogsResponse()

    async def _of_session(
        self, node_id: str, requests: AsyncIterator[pb.PublishLogsRequest]
    ) -> AsyncIterator[pb.PublishLogsRequest]:
        async for request in requests:
            session = self._dispatcher.sessions.get(node_id)
            if session is None or session.id != request.session_id:
                raise InvalidArgument("the session id is wrong: use the id of the current session")
            yield request


async def _first(requests: AsyncIterator[pb.AgentMessage]) -> pb.Register:
    try:
        async with asyncio.timeout(_REGISTER_LIMIT):
            first = await anext(requests, None)
    except TimeoutError:
        raise DeadlineExceeded(f"no registration arrived within {_REGISTER_LIMIT:g} s") from None
    if first is None or first.WhichOneof("body") != "register":
        raise InvalidArgument("the first message of a session must be a registration")
    return first.register


async def _read(
    term: LeaderTerm[Any],
    session: AgentSession,
    reading: Awaitable[pb.AgentMessage | None],
    requests: AsyncIterator[pb.AgentMessage],
) -> None:
    """Handle the agent's messages. `reading` waits for the next message of `requests`."""
    try:
        while (request := await reading) is not None:
            for message in unbatch(request):
                term.receive(session, message)
            reading = anext(requests, None)
    except PyswarmError as error:
        log.warning("session refused", node=session.node_id, reason=error.message)
        session.close(error)
    except Exception:
        log.exception("session failed", node=session.node_id)
        session.close(Internal("the manager failed to handle a message"))
    else:
        session.close()
