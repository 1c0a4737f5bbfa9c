"""Starts new sessions in batches if the cluster is large.

gRPC's server accepts new calls one at a time. If each session started at once, the leader would switch constantly
between the steps of different registrations, and write a log entry for every few nodes. In a batch, each step runs for
many nodes in a row, which is faster.
"""

import asyncio
from collections.abc import Awaitable, Callable

import grpc

from identity.access import Handler
from manager.distribution.change_log import LARGE_CLUSTER
from manager.store import View
from proto import dispatcher_pb2 as pb

BATCH_TIME = 0.05
"""The seconds for which the first session of a batch waits for more sessions."""

_SESSION = f"/{pb.DESCRIPTOR.services_by_name['Dispatcher'].full_name}/Session"


class SessionAdmission(grpc.aio.ServerInterceptor):
    """Delays calls of `Dispatcher.Session` until their batch starts.

    This is an interceptor, so that the checks of the callers' certificates run in batches too.
    """

    def __init__(self, view: View) -> None:
        self._view = view
        self._batch = asyncio.Event()
        """Is set when the sessions of the newest batch may start."""
        self._batch.set()

    async def intercept_service(
        self,
        continuation: "Callable[[grpc.HandlerCallDetails], Awaitable[Handler | None]]",
        handler_call_details: grpc.HandlerCallDetails,
    ) -> "Handler | None":
        if handler_call_details.method == _SESSION and self._view.size()[0] >= LARGE_CLUSTER:
            if self._batch.is_set():
                self._batch.clear()
                asyncio.get_running_loop().call_later(BATCH_TIME, self._batch.set)
            await self._batch.wait()
        return await continuation(handler_call_details)
