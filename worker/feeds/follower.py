"""The interface between an agent's session and the kinds of state that the leader sends beside tasks."""

from collections.abc import Callable, Mapping
from typing import Any, Protocol

from core.codec import encode
from proto import dispatcher_pb2 as pb

_REPORTS = ("ingress_ack", "network_ack", "router_ack", "router_traffic", "certificate", "volumes", "images")
"""The bodies of AgentMessage, in the order in which they are sent."""

Receivers = Mapping[str, Callable[[Any], None]]
"""The handlers of the leader's messages, by the name of the message's body. They must not block the event loop."""


class Outbox:
    """The reports that wait in one session. A report replaces the one with the same body. `wake` starts the sending."""

    def __init__(self, wake: Callable[[], None]) -> None:
        self._wake = wake
        self._waiting: dict[str, Callable[[], Any]] = {}

    def put(self, body: str, report: object) -> None:
        """Send a report, which is an object of core.model."""
        self.put_later(body, lambda: encode(report))

    def put_later(self, body: str, take: Callable[[], Any]) -> None:
        """Call `take` as soon as its result can be sent. It returns a protobuf message, or None to send nothing."""
        self._waiting[body] = take
        self._wake()

    def changes(self, body: str, sent: object = None) -> Callable[[object], None]:
        """Return a function like `put`, which leaves out a report that equals the last one sent, or `sent` at first."""

        def take(report: object) -> Any:
            nonlocal sent
            before, sent = sent, report
            return None if report == before else encode(report)

        return lambda report: self.put_later(body, lambda: take(report))

    def take(self) -> list[pb.AgentMessage]:
        waiting, self._waiting = self._waiting, {}
        found = ((body, waiting[body]()) for body in sorted(waiting, key=_REPORTS.index))
        return [pb.AgentMessage(**{body: message}) for body, message in found if message is not None]


class Follower(Protocol):
    """Applies one kind of state on this node. The last state stays applied while no manager is connected."""

    def open(self, outbox: Outbox) -> Receivers:
        """Begin a session. Reports about the states of this session go to `outbox`."""
        ...
