"""Notes whether a request has changed the cluster, because an outage after that is no reason to repeat the request."""

from collections.abc import Callable
from typing import Any

from aiohttp import web

from core.errors import MAY_BE_MADE, Unavailable, UnknownOutcome
from pyswarm.daemon.http.errors import ApiError, api_error
lazy from manager.control.api import ControlApi
lazy from manager.control.retries import is_write

_HAS_WRITTEN: web.RequestKey[bool] = web.RequestKey("has_written")


class NotingWrites:
    """Passes each call on to `control`."""

    def __init__(self, control: ControlApi, request: web.Request) -> None:
        self._control = control
        self._request = request

    def __getattr__(self, name: str) -> Any:
        method: Callable[..., Any] = getattr(self._control, name)

        async def write(*args: object, **kwargs: object) -> object:
            result = await method(*args, **kwargs)
            self._request[_HAS_WRITTEN] = True
            return result

        return write if is_write(name) else method


def after_writes(request: web.Request, error: ApiError) -> ApiError:
    """Return the error for the client. An outage after a write leaves the request's outcome open."""
    if request.get(_HAS_WRITTEN) and isinstance(error.origin, Unavailable):
        return api_error(UnknownOutcome(f"the cluster became unavailable during the request. {MAY_BE_MADE}"))
    return error
