"""The agent's gRPC connections to the managers."""

import asyncio
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from typing import Any

import grpc

from core.errors import DeadlineExceeded, NotLeader, Unavailable
from core.timing import Timeouts
from proto import dispatcher_pb2 as pb
from proto.dispatcher_pb2_grpc import DispatcherStub
from worker.link import Dispatcher, OpenChannel, Stream

_READY = grpc.ChannelConnectivity.READY
_OPENING = (grpc.ChannelConnectivity.IDLE, grpc.ChannelConnectivity.CONNECTING)
TOLERANCE = 2.5
"""A connection stays in use while its timeouts differ from the wanted ones at most by this factor."""
_UNUSED_LIMIT = 1800
"""Seconds after which gRPC closes a connection without a session."""


def are_similar(timeouts: Timeouts, wanted: Timeouts, tolerance: float) -> bool:
    """Return whether a connection's timeouts for pings differ from the wanted ones at most by `tolerance`."""
    if timeouts.are_too_slow_for(wanted):
        return False
    has_similar_pings = wanted.ping / tolerance <= timeouts.ping <= wanted.ping * tolerance
    return has_similar_pings and wanted.ping_response / tolerance <= timeouts.ping_response


class Connections:
    """Opens connections, and keeps them for later sessions, because TLS handshakes cost a busy manager much time."""

    def __init__(self, channel: OpenChannel) -> None:
        self._channel = channel
        self._spare: dict[str, _Connection] = {}
        self._round = 0
        """The number of calls of `renew`."""

    def renew(self) -> None:
        """Use new connections from now on, because the node's certificate or its trusted roots have changed."""
        self._round += 1

    async def close(self) -> None:
        """Close the spare connections."""
        while self._spare:
            _, connection = self._spare.popitem()
            await connection.close()

    @asynccontextmanager
    async def connect(self, addr: str, timeouts: Timeouts) -> AsyncIterator[Dispatcher]:
        connection = await self._take(addr, timeouts)
        keep = False
        try:
            # A stream that waits for its connection and then gives up costs a busy manager time.
            state = await connection.open(timeouts.connection)
            if connection.round != self._round:
                await connection.close()
                connection = _Connection(self._channel, addr, timeouts, self._round)
            elif state in _OPENING:
                raise DeadlineExceeded(f"the manager did not answer within {timeouts.connection:g} s")
            yield connection
            keep = True
        except NotLeader, Unavailable, DeadlineExceeded:
            # The manager may be busy, or be elected soon. A new connection would cost it even more time.
            keep = True
            raise
        finally:
            await self._give_back(connection, keep)

    async def _take(self, addr: str, timeouts: Timeouts) -> _Connection:
        """Return a spare connection if there is a suitable one, else a new one."""
        spare = self._spare.pop(addr, None)
        if spare is not None:
            if spare.round == self._round and spare.suits(timeouts):
                return spare
            await spare.close()
        return _Connection(self._channel, addr, timeouts, self._round)

    async def _give_back(self, connection: _Connection, keep: bool) -> None:
        """Keep the connection for a later session, or close it."""
        is_current = connection.round == self._round and connection.addr not in self._spare
        if keep and is_current and not connection.has_failed:
            self._spare[connection.addr] = connection
        else:
            await connection.close()


class _Connection:
    """Sends logs over a separate channel, so that they do not delay the session's messages."""

    def __init__(self, channel: OpenChannel, addr: str, timeouts: Timeouts, opened_in: int) -> None:
        self.addr = addr
        self.round = opened_in
        self._open_channel = channel
        self._timeouts = timeouts
        options = (
            # gRPC also gives up a connection attempt after this time.
            ("grpc.min_reconnect_backoff_ms", int(1000 * timeouts.attempt)),
            ("grpc.keepalive_time_ms", int(1000 * timeouts.ping)),
            ("grpc.http2.ping_timeout_ms", int(1000 * timeouts.ping_response)),
            # Spare connections need pings too. Otherwise, a firewall could forget them.
            ("grpc.keepalive_permit_without_calls", 1),
            # These probes are pings too, and may take longer than the timeout on a slow network.
            ("grpc.http2.bdp_probe", 0),
            # Without this limit, gRPC would try forever to open a spare connection to a removed manager.
            ("grpc.client_idle_timeout_ms", 1000 * _UNUSED_LIMIT),
        )
        self._channel = channel(addr, options=options)
        self._log_channel: grpc.aio.Channel | None = None
        stub: Any = DispatcherStub(self._channel)
        self.Session: Callable[[], Stream] = stub.Session

    def PublishLogs(self, requests: AsyncIterable[pb.PublishLogsRequest]) -> Awaitable[pb.PublishLogsResponse]:
        if self._log_channel is None:
            self._log_channel = self._open_channel(self.addr)
        stub: Any = DispatcherStub(self._log_channel)
        response: Awaitable[pb.PublishLogsResponse] = stub.PublishLogs(requests)
        return response

    @property
    def is_open(self) -> bool:
        return self._channel.get_state() is _READY

    @property
    def has_failed(self) -> bool:
        """Whether the last attempt to connect has failed. gRPC would try again every two seconds."""
        return self._channel.get_state() is grpc.ChannelConnectivity.TRANSIENT_FAILURE

    def suits(self, wanted: Timeouts) -> bool:
        """Return whether the timeouts are similar, and the last attempt to connect has not failed.

        Agents double the times when a session breaks early. One broken session is no reason to give up all spare
        connections.
        """
        return are_similar(self._timeouts, wanted, TOLERANCE) and not self.has_failed

    async def open(self, limit: float) -> grpc.ChannelConnectivity:
        """Open the connection if it is not open yet. Return its state when this is done, or after `limit` seconds."""
        state = self._channel.get_state(try_to_connect=True)
        with suppress(TimeoutError):
            async with asyncio.timeout(limit):
                while state in _OPENING:
                    await self._channel.wait_for_state_change(state)
                    state = self._channel.get_state(try_to_connect=True)
        return state

    async def close(self) -> None:
        for channel in (self._channel, self._log_channel):
            if channel is not None:
                await channel.close()
