"""The queues into and out of the Raft thread."""

import queue
from contextlib import suppress
from math import inf

from raft.algorithm import events as ev
from raft.messages import Append, AppendReply, Message
from raft.storage.journal import Journal

_TURN_EVENTS = 1024
_TURN_BYTES = 1 << 20
"""The maximum size of the entries received in one turn. It is low, so that a member that receives many old entries
still answers quickly."""


class Inbox:
    """Events from other threads."""

    def __init__(self) -> None:
        self._events: queue.SimpleQueue[ev.Event] = queue.SimpleQueue()

    def put(self, event: ev.Event) -> None:
        """Add an event. Any thread may call this."""
        self._events.put(event)

    def take(self, wait: float) -> list[ev.Event]:
        """Return the events for one turn. If there are no events, wait up to `wait` seconds for an event."""
        found: list[ev.Event] = []
        size = 0
        if wait > 0:
            with suppress(queue.Empty):
                found.append(self._events.get(timeout=None if wait == inf else wait))
        while len(found) < _TURN_EVENTS and size < _TURN_BYTES and not self._events.empty():
            event = self._events.get_nowait()
            found.append(event)
            if isinstance(event, ev.Received) and isinstance(event.message, Append):
                size += event.message.size
        return found


class Outgoing:
    """Collects the messages to other members and the outputs for the event loop."""

    def __init__(self, outbox: ev.Outbox, journal: Journal) -> None:
        self._outbox = outbox
        self._journal = journal
        self._messages: list[tuple[str, Message]] = []
        self._outputs: list[ev.Output] = []

    def add_message(self, receiver: str, message: Message) -> None:
        last = self._messages[-1] if self._messages else None
        if last is not None and last[0] == receiver and _supersedes(message, last[1]):
            self._messages.pop()
        self._messages.append((receiver, message))

    def add(self, *outputs: ev.Output) -> None:
        self._outputs += outputs

    def send_messages(self, synced: bool = True) -> None:
        """If `synced` is true, sync the journal. Then send the collected messages."""
        if synced:
            self._journal.sync()
        if self._messages:
            messages, self._messages = self._messages, []
            self._outbox.send(messages)

    def give_outputs(self) -> None:
        """Pass the collected outputs to the event loop."""
        if self._outputs:
            outputs, self._outputs = self._outputs, []
            self._outbox.give(outputs)


def _supersedes(later: Message, earlier: Message) -> bool:
    """Return whether `later` acknowledges all entries that `earlier` acknowledges."""
    return (
        isinstance(earlier, AppendReply)
        and isinstance(later, AppendReply)
        and later.success
        and earlier.success
        and not (later.reset or earlier.reset)
        and later.term == earlier.term
        and later.next_index >= earlier.next_index
    )
