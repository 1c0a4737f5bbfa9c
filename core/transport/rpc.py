"""Conversion of core.errors to and from gRPC statuses.

A status has the error's code and message. Its trailing metadata marks it as an error of pyswarm.
"""

import re
from typing import NoReturn

import grpc

from core import errors
from core.epochs import FIRST_EPOCH, Epoch
from core.words import shortened

LEADER_KEY = "pyswarm-leader"
REMOVED_KEY = "pyswarm-removed"
EPOCH_KEY = "pyswarm-epoch"
UPGRADING_KEY = "pyswarm-upgrading"
ANSWER_KEY = "pyswarm-answer"
_MAX_MESSAGE = 2000
"""The maximum length of an error's message in bytes. gRPC sends the message in at most 8 KiB of metadata, and encodes
each non-ASCII byte as three bytes."""
_UNVERIFIED = re.compile(r"CERTIFICATE_VERIFY_FAILED: ([\w ]+)")
"""Matches the error of gRPC's TLS library for an invalid certificate. gRPC has no code for this error."""
_BY_CODE: dict[grpc.StatusCode, type[errors.PyswarmError]] = {
    grpc.StatusCode[kind.code]: kind
    for kind in (
        errors.InvalidArgument,
        errors.NotFound,
        errors.AlreadyExists,
        errors.FailedPrecondition,
        errors.OutOfSequence,
        errors.PermissionDenied,
        errors.Unauthenticated,
        errors.ResourceExhausted,
        errors.Unavailable,
        errors.DeadlineExceeded,
        errors.UnknownOutcome,
        errors.Internal,
    )
}


async def abort(context: grpc.aio.ServicerContext[object, object], error: errors.PyswarmError) -> NoReturn:
    """End the call with the status and message of `error`."""
    metadata: tuple[tuple[str, str], ...] = ((ANSWER_KEY, error.code),)
    if isinstance(error, errors.NotLeader):
        metadata = (*metadata, (LEADER_KEY, error.leader))
    elif isinstance(error, errors.Removed):
        metadata = (*metadata, (REMOVED_KEY, error.node_id), (EPOCH_KEY, error.epoch.to_text()))
    elif isinstance(error, errors.Superseded):
        metadata = (*metadata, (EPOCH_KEY, error.epoch.to_text()))
    elif isinstance(error, errors.Upgrading):
        metadata = (*metadata, (UPGRADING_KEY, "1"))
    # gRPC keeps the error in a reference cycle. With its traceback, the call's objects would stay in memory too.
    error.__traceback__ = None
    await context.abort(grpc.StatusCode[error.code], shortened(error.message, _MAX_MESSAGE), trailing_metadata=metadata)
    raise AssertionError("abort returned")


def error_of(failure: grpc.aio.AioRpcError) -> errors.PyswarmError:
    """Return the error that the server raised, or an error with the reason why there was no response."""
    metadata = failure.trailing_metadata()
    if metadata is not None and LEADER_KEY in metadata:
        return errors.NotLeader(str(metadata[LEADER_KEY]))
    if metadata is not None and REMOVED_KEY in metadata:
        return errors.Removed(str(metadata[REMOVED_KEY]), _epoch_in(metadata))
    if metadata is not None and EPOCH_KEY in metadata:
        return errors.Superseded(_epoch_in(metadata))
    message = failure.details() or failure.code().name
    if metadata is not None and UPGRADING_KEY in metadata:
        return errors.Upgrading(message)
    if failure.code() is grpc.StatusCode.UNAVAILABLE and (unverified := _UNVERIFIED.search(message)):
        return errors.Untrusted(unverified[1])
    kind = _BY_CODE.get(failure.code(), errors.Unavailable)
    return kind(message)


def _epoch_in(metadata: grpc.aio.Metadata) -> Epoch:
    try:
        return Epoch.from_text(str(metadata[EPOCH_KEY]))
    except KeyError, ValueError:
        return FIRST_EPOCH


def error_with(code: str, message: str) -> errors.PyswarmError:
    """Return an error of the class that has this `code`, or Internal if no class has it."""
    kind = _BY_CODE.get(getattr(grpc.StatusCode, code, grpc.StatusCode.INTERNAL), errors.Internal)
    return kind(message)


def was_answered(failure: grpc.aio.AioRpcError) -> bool:
    """Return whether the server ended the call with an error; false if the connection broke."""
    metadata = failure.trailing_metadata()
    return metadata is not None and ANSWER_KEY in metadata
