"""HTTP errors: `{"message": ...}` with the status that Docker uses for each kind.

If `_RPC_CODES` has the code of a cluster error, the message begins with `rpc error: code = ... desc = ...`, as in
Docker Swarm. Clients look for this prefix. Errors about a malformed request or about this node's own membership have
no prefix.
"""

from collections.abc import Awaitable
from urllib.parse import quote

from core import errors

_STATUS: dict[str, int] = {
    errors.InvalidArgument.code: 400,
    errors.FailedPrecondition.code: 400,
    errors.Unauthenticated.code: 401,
    errors.PermissionDenied.code: 403,
    errors.NotFound.code: 404,
    errors.AlreadyExists.code: 409,
    errors.ResourceExhausted.code: 413,
    errors.Unavailable.code: 503,
    errors.DeadlineExceeded.code: 504,
}
_RPC_CODES: dict[str, str] = {
    errors.InvalidArgument.code: "InvalidArgument",
    errors.FailedPrecondition.code: "FailedPrecondition",
    errors.PermissionDenied.code: "PermissionDenied",
    errors.AlreadyExists.code: "AlreadyExists",
    errors.OutOfSequence.code: "Unknown",
}


class ApiError(Exception):
    def __init__(self, status: int, message: str, origin: errors.PyswarmError | None = None) -> None:
        super().__init__(message)
        self.origin = origin
        self.status = status
        self.message = message

    @property
    def headers(self) -> dict[str, str]:
        if self.origin is None:
            return {}
        found = {errors.KIND_HEADER: self.origin.kind, errors.SERVICE_HEADER: quote(self.origin.service)}
        if isinstance(self.origin, errors.NotLeader | errors.NoQuorum | errors.Upgrading):
            found[errors.RETRY_HEADER] = "1"
        return {key: value for key, value in found.items() if value}


def api_error(error: errors.PyswarmError) -> ApiError:
    """Return the HTTP error for an error of this node. An outdated object version gets status 500, as in Docker."""
    return ApiError(_STATUS.get(error.code, 500), error.message, error)


async def rpc[T](call: Awaitable[T]) -> T:
    """Return the result of a call to the cluster. Raises ApiError if the call fails."""
    try:
        return await call
    except errors.PyswarmError as error:
        raise cluster_error(error) from error


def cluster_error(error: errors.PyswarmError) -> ApiError:
    """Return the HTTP error for an error of the cluster. The errors in `_RPC_CODES` get a prefix."""
    plain = api_error(error)
    code = _RPC_CODES.get(error.code)
    return plain if code is None else ApiError(plain.status, f"rpc error: code = {code} desc = {plain.message}", error)
