"""What a leader's feeds need, for tests without a dispatcher."""

from collections.abc import Callable, Mapping

from core.clock import Clock
from manager.dispatcher.feed import CallLater, Session, Term
from manager.state.store import Store, Transaction


def term_without_writes(
    store: Store,
    clock: Clock,
    call_later: CallLater,
    sessions: Mapping[str, Session],
    release: Callable[[str], None] = lambda task_id: None,
    submit: Callable[[Callable[[Transaction], None]], None] = lambda decide: None,
) -> Term:
    """Return a term that drops the feeds' changes of nodes, and by default their other changes."""
    return Term(store, clock, call_later, sessions, release, lambda *change: None, lambda *report: None, submit)


class CountingSession:
    """Counts how often feeds wake it."""

    def __init__(self, node_id: str) -> None:
        self.node_id = node_id
        self.wakes = self.broadcasts = 0

    def send(self, *feeds: object, is_broadcast: bool = False) -> None:
        self.wakes += 1
        self.broadcasts += is_broadcast
