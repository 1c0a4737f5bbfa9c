"""The messages between a daemon and its child processes, and between the child processes of two nodes."""

import json
import ssl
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


def failure_reason(error: Exception) -> str:
    """Return why a connection has failed, for a user."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is refused ({error.verify_message})"
    if isinstance(error, ssl.SSLError):
        return f"TLS error {error.reason}"
    if isinstance(error, TimeoutError):
        return "no answer"
    if isinstance(error, OSError) and not isinstance(error, ConnectionError):
        return str(error)
    return "closed by the other side"
