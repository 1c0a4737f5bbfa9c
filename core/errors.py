"""The errors of pyswarm. A message says what is wrong and what to do.

PyswarmError
+-- InvalidArgument      the request is wrong
|   +-- ServiceRefused   has the service's name
|   +-- WrongPassphrase
+-- NotFound
+-- AlreadyExists
+-- FailedPrecondition   the request is valid, but not in the present state
|   +-- OldClusterAnswers
+-- OutOfSequence        the object has changed since it was read
+-- PermissionDenied     the caller is known, but may not do this
|   +-- Removed          the caller's node was removed from the cluster
+-- Unauthenticated      the caller is not known
+-- ResourceExhausted    something is too large, or there is too much of it
+-- Unavailable          a retry may succeed, perhaps on another manager
|   +-- NotLeader        has the leader's address, if known
|   +-- NoQuorum
|   +-- Superseded       a recovery has replaced the server's cluster
|   +-- Untrusted        the server's certificate is not valid for this cluster
|   +-- ShuttingDown
|   +-- Upgrading        the managers run different versions
+-- DeadlineExceeded
+-- UnknownOutcome       the change may or may not have been made
+-- Internal             a bug in pyswarm

`code` is the name of the error's gRPC status. core.transport.rpc converts errors to statuses and back.
"""

from collections.abc import Iterable

from core.epochs import FIRST_EPOCH, Epoch

LEAVE_DELETES = (
    "On a cluster's only manager, leaving deletes all services and secrets: copy the state folder first, and "
    "`pyswarm restore` a backup afterwards"
)
"""Follows each advice to leave by force that the only manager of a cluster can get."""
MAY_BE_MADE = "The change may have been made: check before you repeat it"
"""The last sentence of an error message after a change with an unknown outcome."""
NO_LEADER = "the cluster has no leader, or this manager cannot hear it: if this lasts, ask another manager"
KIND_HEADER, SERVICE_HEADER = "Pyswarm-Error-Code", "Pyswarm-Error-Service"
"""The headers of an error response that have `kind` and `service`. The body stays as Docker's clients know it."""
OUT_OF_SEQUENCE, WRONG_PASSPHRASE = "out-of-sequence", "wrong-passphrase"
UNKNOWN_OUTCOME = "unknown-outcome"
RETRY_HEADER = "Retry-After"
"""An error response has this header if the request has changed nothing, and may soon succeed."""


class PyswarmError(Exception):
    code = "UNKNOWN"
    service = ""
    """The name of the service that is refused, if a request has several."""

    def __init__(self, message: str) -> None:
        super().__init__(message)
        self.message = message

    @property
    def kind(self) -> str:
        """The error's code for clients of the daemon, such as `not-found`. The values never change."""
        return _KINDS.get(type(self)) or self.code.lower().replace("_", "-")


class InvalidArgument(PyswarmError):
    code = "INVALID_ARGUMENT"


class ServiceRefused(InvalidArgument):
    def __init__(self, service: str, reason: str) -> None:
        super().__init__(f"service {service}: {reason}")
        self.service = service


class WrongPassphrase(InvalidArgument):
    pass


class NotFound(PyswarmError):
    code = "NOT_FOUND"


class AlreadyExists(PyswarmError):
    code = "ALREADY_EXISTS"


class FailedPrecondition(PyswarmError):
    code = "FAILED_PRECONDITION"


class OldClusterAnswers(FailedPrecondition):
    def __init__(self, addresses: Iterable[str]) -> None:
        super().__init__(
            f"the old cluster still answers at {', '.join(addresses)}, and the new one would stop it. Switch its "
            "managers off first, or add --trial"
        )


class OutOfSequence(PyswarmError):
    """The object has changed since it was read. Docker's clients identify this error by Swarm's message."""

    code = "ABORTED"

    def __init__(self, message: str = "update out of sequence") -> None:
        super().__init__(message)


class PermissionDenied(PyswarmError):
    code = "PERMISSION_DENIED"


class Removed(PermissionDenied):
    """`epoch` is that of the cluster that refuses the node."""

    def __init__(self, node_id: str, epoch: Epoch = FIRST_EPOCH) -> None:
        super().__init__(
            f"node {node_id} was removed from the cluster; "
            "to bring it back, run `pyswarm leave --force` on it and join again"
        )
        self.node_id = node_id
        self.epoch = epoch


class Unauthenticated(PyswarmError):
    code = "UNAUTHENTICATED"


class ResourceExhausted(PyswarmError):
    code = "RESOURCE_EXHAUSTED"


class Unavailable(PyswarmError):
    code = "UNAVAILABLE"


class NotLeader(Unavailable):
    """This manager is not the leader. `leader` is the leader's host:port, empty if unknown."""

    def __init__(self, leader: str = "") -> None:
        super().__init__(f"this manager is not the leader; ask {leader}" if leader else NO_LEADER)
        self.leader = leader


class Superseded(Unavailable):
    def __init__(self, epoch: Epoch) -> None:
        place = f" at {', '.join(epoch.managers)}" if epoch.managers else ""
        super().__init__(f"this manager belongs to a cluster that a recovery{place} has replaced")
        self.epoch = epoch


class NoQuorum(Unavailable):
    """Too few managers respond to this one. `others_run` is true if enough of them are known to run nevertheless."""

    def __init__(self, reachable: int, members: int, others_run: bool = False) -> None:
        if others_run:
            advice = (
                "The others may only be slow: try again in a moment, or on another manager. If this lasts, check the "
                "managers' load, disks and network"
            )
        else:
            advice = (
                "Try another manager, in case only this one is cut off. Start or reconnect the missing managers. Only "
                "if all missing managers have stopped and none can be recovered, run `pyswarm init "
                "--force-new-cluster` on one remaining manager: a missing manager that still runs could form a second "
                "cluster. If that command has already run on another manager, run `pyswarm leave --force` here, and "
                "join again"
            )
        super().__init__(
            f"the cluster has lost its quorum: {reachable} of {members} managers can be reached and "
            f"{members // 2 + 1} are needed. {advice}"
        )


class Untrusted(Unavailable):
    """The server's certificate is not valid for this cluster. `why` is the TLS library's reason."""

    def __init__(self, why: str) -> None:
        super().__init__(
            "the server has no valid certificate of this node's cluster: the server belongs to another cluster, or its "
            "certificate has expired according to this node's clock. Check the address, and the clocks of both nodes. "
            "If this node's state came from another cluster, run `pyswarm leave --force` and join again "
            f"(TLS: {why}). {LEAVE_DELETES}"
        )


class ShuttingDown(Unavailable):
    def __init__(self) -> None:
        super().__init__("this node is shutting down")


class Upgrading(Unavailable):
    """The request was not executed, because the managers run different versions."""


class DeadlineExceeded(PyswarmError):
    code = "DEADLINE_EXCEEDED"


class UnknownOutcome(PyswarmError):
    """The change may have been made. Retry with the same request id, or read the object before you retry."""

    code = "UNKNOWN"

    def __init__(self, message: str = f"the leader was replaced before it confirmed the change. {MAY_BE_MADE}") -> None:
        super().__init__(message)


class Internal(PyswarmError):
    code = "INTERNAL"


_KINDS: dict[type, str] = {
    OutOfSequence: OUT_OF_SEQUENCE,
    WrongPassphrase: WRONG_PASSPHRASE,
    UnknownOutcome: UNKNOWN_OUTCOME,
}
