"""Batches small messages of an agent's session, because each message costs more time than its content."""

from collections.abc import Iterable, Iterator

from proto.dispatcher_pb2 import AgentMessage, DispatcherMessage

_LIMIT = 16 << 10
"""The largest total size of a batch in bytes. Larger messages are sent alone, because batching copies them."""


def batch[Message: (AgentMessage, DispatcherMessage)](messages: Iterable[Message]) -> Iterator[Message]:
    """Yield the messages in the same order. The first message of each batch carries the others in its field
    `following`.

    The given messages do not change, because several sessions may send the same object.
    """
    pending: list[Message] = []
    size = 0
    for message in messages:
        size += message.ByteSize()
        if pending and size > _LIMIT:
            yield _joined(pending)
            pending, size = [], message.ByteSize()
        pending.append(message)
    if pending:
        yield _joined(pending)


def _joined[Message: (AgentMessage, DispatcherMessage)](pending: list[Message]) -> Message:
    if len(pending) == 1:
        return pending[0]
    joined = type(pending[0])()
    joined.CopyFrom(pending[0])
    for message in pending[1:]:
        joined.following.append(message)
    return joined


def unbatch[Message: (AgentMessage, DispatcherMessage)](message: Message) -> Iterator[Message]:
    """Yield `message`, then the messages that were batched with it."""
    yield message
    yield from message.following
