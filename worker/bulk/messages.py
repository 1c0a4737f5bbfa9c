"""The messages between a daemon and its child processes, and between the child processes of two nodes."""

import json
from typing import Any

from core.errors import PyswarmError, ResourceExhausted, Unavailable

Message = dict[str, Any]


def pack(message: Message) -> bytes:
    """Return the message as one line of JSON."""
    return json.dumps(message, separators=(",", ":")).encode() + b"\n"


def unpack(data: bytes) -> Message:
    """Return the message. If it is the result of `failure`, raise ResourceExhausted or Unavailable."""
    message: Message = json.loads(data)
    if "error" in message:
        raise (ResourceExhausted if message["code"] == ResourceExhausted.code else Unavailable)(message["error"])
    return message


def failure(error: PyswarmError) -> Message:
    return {"error": error.message, "code": error.code}
