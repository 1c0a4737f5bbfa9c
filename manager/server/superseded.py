"""What remains of a manager whose cluster a recovery has replaced: it tells the other nodes."""

import asyncio
from collections.abc import Iterable
from typing import Any

import grpc

from core.epochs import Epoch
from core.errors import Superseded
from core.transport.rpc import abort
from identity.access import Context
from identity.channels import SERVER_OPTIONS, listen
from identity.credentials import Credentials
from identity.model import MANAGER_NAME
from manager.server.epochs import CALL_PERIOD, compare_epochs


async def spread_epoch(credentials: Credentials, listening: str, epoch: Epoch, peers: Iterable[str]) -> None:
    """Refuse all calls at `listening` (host:port) with the new epoch, and tell it to `peers`, until cancelled.

    The new cluster's managers are called too, so that they name this node. Raises Unavailable if the port is in use.
    """
    addresses = list(dict.fromkeys((*epoch.managers, *peers)))
    server = grpc.aio.server(options=list(SERVER_OPTIONS))
    server.add_generic_rpc_handlers([_Refusal(epoch)])
    listen(server, listening, credentials.server_credentials())
    try:
        await server.start()
        while True:
            await asyncio.gather(*(compare_epochs(credentials, addr, MANAGER_NAME, epoch) for addr in addresses))
            await asyncio.sleep(CALL_PERIOD)
    finally:
        await server.stop(grace=None)


class _Refusal(grpc.GenericRpcHandler):
    def __init__(self, epoch: Epoch) -> None:
        self._epoch = epoch

    def service(self, handler_call_details: grpc.HandlerCallDetails) -> Any:
        return grpc.stream_stream_rpc_method_handler(self._refuse)

    async def _refuse(self, requests: object, context: Context) -> None:
        await abort(context, Superseded(self._epoch))
