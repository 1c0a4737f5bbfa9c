"""The interface between the dispatcher and the kinds of state that the leader sends to nodes."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from core.clock import Clock
from core.errors import PyswarmError
from core.model import Node, Task
from manager.rules.cluster_time import cluster_time
from manager.state.store import Commit, Store, Transaction, View
from proto import dispatcher_pb2 as pb

ChangeNode = Callable[[View, Node], Node]


class Timer(Protocol):
    def cancel(self) -> None: ...


CallLater = Callable[[float, Callable[[], None]], Timer]
"""Like asyncio's `call_later`."""


class Session(Protocol):
    """The part of an agent's session that feeds use."""

    @property
    def node_id(self) -> str: ...

    def send(self, *feeds: Feed, is_broadcast: bool = False) -> None:
        """Send what has changed in these feeds. Set `is_broadcast` if many nodes may get the change."""
        ...

    def close(self, error: PyswarmError | None = None) -> None: ...


@dataclass(frozen=True)
class Term:
    """Gives feeds the store, the sessions and the dispatcher's writes while this manager leads."""

    store: Store
    clock: Clock
    """The steady clock, for waits in memory. Stored times come from `now`."""
    call_later: CallLater
    sessions: Mapping[str, Session]
    """The open sessions, by node id."""
    release: Callable[[str], None]
    """Takes the id of a task that may start or stop now."""
    update_node: Callable[[str, str, ChangeNode], None]
    """Takes a node's id, a topic and a change. See `NodeWriter.update`."""
    write: Callable[[Session, Callable[[Transaction], None], int], None]
    """Stores a change of this size (bytes) from a session's report. If that fails, the session ends."""
    submit: Callable[[Callable[[Transaction], None]], None]
    """Stores a change. A failure is only logged, so the feed has to repeat it."""

    def now(self) -> int:
        """Return the cluster's time. So a term is also a `Clock`."""
        return cluster_time(self.store, self.clock.now())


class Feed:
    """One kind of state that the leader sends to nodes. Each term has new feeds; manager.feeds lists them in order.

    A feed keeps what a session has received in a WeakKeyDictionary, so that it ends with the session.
    """

    def __init__(self, term: Term) -> None:
        self.term = term
        self.followers: list[Feed] = []
        """Later feeds that may have news whenever this feed has sent a message."""
        self.receivers: Mapping[str, Callable[[Session, Any], None]] = {}
        """The handlers of agents' messages, by the name of the message's body. They raise InvalidArgument."""

    def begin(self, alive: Collection[str]) -> None:
        """Let tasks wait until the `alive` nodes have applied what the previous leader may have changed last."""

    def close(self) -> None:
        """Cancel timers and background work, because the term has ended."""

    def observe(self, commit: Commit) -> None:
        """Take a change of the store, and call `send` on the sessions that it concerns."""

    def open(self, session: Session, registration: pb.Register) -> None:
        """Begin a session. Its first call of `next` returns the whole state."""

    def next(self, session: Session) -> Sequence[pb.DispatcherMessage]:
        """Return the messages with the changes since the last call. Every feed overrides this."""
        raise NotImplementedError

    def node_left(self, node_id: str) -> None:
        """Stop waiting for a node whose session has ended."""

    def may_start(self, task: Task) -> bool:
        return True

    def may_stop(self, task: Task) -> bool:
        """Return false while other nodes may still send new connections to the task."""
        return True

    def awaits_responses(self, task: Task) -> bool:
        """Return whether clients may still wait for a stopping task. Its agent then allows more time."""
        return False
