"""Converts blocks of log lines to messages and back."""

from operator import attrgetter

from core.errors import InvalidArgument
from core.model.logs import LogBlock, LogSource
from proto import dispatcher_pb2 as pb

_SOURCE_FIELDS = attrgetter("service_id", "node_id", "task_id", "stderr", "details")


def write_block(block: LogBlock, message: pb.LogBlock) -> None:
    """Fill an empty message. It is usually a field of another message, which saves a copy."""
    message.SetInParent()
    indexes = {source: index for index, source in enumerate(dict.fromkeys(block.sources))}
    for service_id, node_id, task_id, stderr, details in map(_SOURCE_FIELDS, indexes):
        message.sources.add(service_id=service_id, node_id=node_id, task_id=task_id, stderr=stderr, details=details)
    message.source_indexes.extend(list(map(indexes.__getitem__, block.sources)))
    message.timestamps.extend(block.timestamps)
    message.texts.extend(block.texts)


def read_block(message: pb.LogBlock) -> LogBlock:
    """Return the lines of a message. Raises InvalidArgument if its columns do not fit together."""
    sources = [LogSource(*_SOURCE_FIELDS(source)) for source in message.sources]
    indexes, timestamps, texts = message.source_indexes[:], message.timestamps[:], message.texts[:]
    if not len(indexes) == len(timestamps) == len(texts) or max(indexes, default=-1) >= len(sources):
        raise InvalidArgument("malformed LogBlock: each line needs a source, a time and a text")
    return LogBlock(list(map(sources.__getitem__, indexes)), timestamps, texts)
