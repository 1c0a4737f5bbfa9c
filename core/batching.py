"""Combines small messages of an agent's session, because each message costs more time than its content."""

from collections.abc import Iterable, Iterator
from typing import TypeVar

from proto.dispatcher_pb2 import AgentMessage, DispatcherMessage

Message = TypeVar("Message", AgentMessage, DispatcherMessage)

_LIMIT = 16 << 10
"""The largest total size of a batch in bytes. Larger messages are sent alone, because combining copies them."""


def combined(messages: Iterable[Message]) -> Iterator[Message]:
    """Yield the messages in the same order. The first message of each batch carries the others in its field
    `following`.

    The given messages do not change, because several sessions may send the same object.
    """
    batch: list[Message] = []
    size = 0
    for message in messages:
        size += message.ByteSize()
        if batch and size > _LIMIT:
            yield _joined(batch)
            batch, size = [], message.ByteSize()
        batch.append(message)
    if batch:
        yield _joined(batch)


def _joined(batch: list[Message]) -> Message:
    if len(batch) == 1:
        return batch[0]
    joined = type(batch[0])()
    joined.CopyFrom(batch[0])
    for message in batch[1:]:
        joined.following.append(message)
    return joined


def separated(message: Message) -> Iterator[Message]:
    """Yield `message`, then the messages that were combined with it."""
    yield message
    yield from message.following
