"""Messages between the daemon and its relay, over the relay's control socket.

Each message is a length and a JSON object. The relay answers the daemon's calls in order, and also sends events.

Never change the calls `hello` and `stop`, because daemons use them to replace relays of other versions.

    hello                          -> version, settings, plan_version
    stop    drain (nanoseconds)    -> answered when all ports are closed; open connections may continue for `drain`
    plan    base, change           -> errors: [[[protocol, port, host address], message]]
    names   base, version, change  -> errors: {network ID: message}
    tls     key, certificate, root, cluster_id
    stats                          -> counters
    event: "ports"  version, errors        sent when `errors` has changed; `version` is the plan's version
    event: "names"  errors                 sent when `errors` has changed
    event: "log"    message, fields

A plan is the relay's configuration (see ingress.plan). `base` is the version of the plan to change, or null to replace
the whole plan. The names of services and tasks (see ingress.dns.table) are changed in the same way.
"""

import json
import struct
from typing import Any, NamedTuple

from core.errors import InvalidArgument
from core.ports import DNS_PORT, RELAY_PORT

VERSION = 6
"""The version of the relay. If a running relay has another version, the daemon replaces it."""
MAX_MESSAGE = 32 * 1024 * 1024

READY = "ready\n"
"""The output of a relay that accepts calls. Any other output is the reason why the relay does not start."""

_LENGTH = struct.Struct("!I")
LENGTH_SIZE = _LENGTH.size

Message = dict[str, Any]


class Settings(NamedTuple):
    """The addresses on which a relay listens. If a running relay has other settings, the daemon replaces it."""

    address: str = ""
    """The address of published ports without a host address; empty for all addresses of the host."""
    relay_address: str = ""
    """The address for connections from other relays; empty for all addresses of the host."""
    relay_port: int = RELAY_PORT
    """The port for connections between relays. It is the same on all nodes."""
    names_port: int = DNS_PORT
    """The port on which the containers' DNS server listens. This server forwards queries to the same port of other DNS
    servers."""


def pack(message: Message) -> bytes:
    body = json.dumps(message, separators=(",", ":")).encode()
    return _LENGTH.pack(len(body)) + body


def body_length(head: bytes) -> int:
    """Return the length of the message that follows `head`. Raises InvalidArgument if it exceeds MAX_MESSAGE."""
    (length,) = _LENGTH.unpack(head)
    if length > MAX_MESSAGE:
        raise InvalidArgument(f"the control message has {length} bytes: at most {MAX_MESSAGE} are allowed")
    return int(length)


def unpack(body: bytes) -> Message:
    """Return the message in `body`. Raises InvalidArgument unless it is a JSON object."""
    try:
        message = json.loads(body)
    except ValueError, RecursionError:
        raise InvalidArgument("the control message is not JSON") from None
    if not isinstance(message, dict):
        raise InvalidArgument("the control message is not a JSON object")
    return message


def parse_text(value: Any) -> str:
    """Return a value of a message. Raises ValueError unless it is a non-empty string."""
    if type(value) is not str or not value:
        raise ValueError(f"{value!r} is not a text")
    return value
