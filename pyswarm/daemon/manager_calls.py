"""Sends a node's requests to its cluster's managers over mutual TLS."""

from collections import deque
from collections.abc import Awaitable, Callable, Iterable

import grpc

from core.errors import NotLeader, PyswarmError, Unavailable
from core.transport.rpc import error_of
from identity.credentials import Credentials
from identity.model import MANAGER_NAME


async def call_any_manager[T](
    credentials: Credentials,
    managers: Iterable[str],
    call: Callable[[grpc.aio.Channel], Awaitable[T]],
    is_final: Callable[[PyswarmError], bool] = lambda error: False,
    address_of: Callable[[str], str] = lambda manager: manager,
) -> T:
    """Make `call` to one manager (host:port) after another, until a call succeeds.

    If a manager names the leader, call the leader next. Raise the first error for which `is_final` returns true, or the
    last error if all calls fail. `address_of` returns the address at which a manager serves the call.
    """
    waiting = deque(managers)
    tried: set[str] = set()
    last: PyswarmError = Unavailable("this node has no address of a manager")
    while waiting:
        address = waiting.popleft()
        if address in tried:
            continue
        tried.add(address)
        try:
            async with credentials.channel(address_of(address), MANAGER_NAME) as channel:
                return await call(channel)
        except grpc.aio.AioRpcError as failure:
            last = error_of(failure)
            if is_final(last):
                break
            if isinstance(last, NotLeader) and last.leader:
                waiting.appendleft(last.leader)
    raise last
