"""Starts new sessions in batches.

gRPC's server accepts new calls one at a time. If each session started at once, the leader would switch constantly
between the steps of different registrations, and write a log entry for every few nodes. In a batch, each step runs for
many nodes in a row, which is faster.
"""

import asyncio
from collections.abc import Awaitable, Callable

import grpc

from identity.access import Handler
from proto import dispatcher_pb2 as pb

BATCH_TIME = 0.05
"""The seconds from the start of one batch to the start of the next."""

_SESSION = f"/{pb.DESCRIPTOR.services_by_name['Dispatcher'].full_name}/Session"


class SessionAdmission(grpc.aio.ServerInterceptor):
    """Delays calls of `Dispatcher.Session` until their batch starts. If no batch is running, a call starts at once.

    This is an interceptor, so that the checks of the callers' certificates run in batches too.
    """

    def __init__(self) -> None:
        self._is_running = False
        self._next_batch: asyncio.Event | None = None
        """Is set when the waiting sessions may start. None if no session waits."""

    async def intercept_service(
        self,
        continuation: Callable[[grpc.HandlerCallDetails], Awaitable[Handler | None]],
        handler_call_details: grpc.HandlerCallDetails,
    ) -> Handler | None:
        if handler_call_details.method == _SESSION:
            if self._is_running:
                self._next_batch = self._next_batch or asyncio.Event()
                await self._next_batch.wait()
            else:
                self._start_batch()
        return await continuation(handler_call_details)

    def _start_batch(self) -> None:
        self._is_running = True
        asyncio.get_running_loop().call_later(BATCH_TIME, self._end_batch)

    def _end_batch(self) -> None:
        self._is_running = False
        waiting, self._next_batch = self._next_batch, None
        if waiting is not None:
            self._start_batch()
            waiting.set()
