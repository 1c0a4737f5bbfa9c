"""Receivers of the leader's messages. Times are nanoseconds since the epoch."""

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class NotifierSpec:
    name: str = ""
    labels: Mapping[str, str] = field(default_factory=dict)
    url: str = field(default="", repr=False)
    """A URL of the library apprise, or for a heartbeat one of HTTP. It is a secret."""
    is_heartbeat: bool = False


@dataclass(frozen=True, slots=True)
class Alert:
    """A problem that has a message, but no all-clear yet."""

    key: str = ""
    """Identifies the cause."""
    title: str = ""
    stage: int = 0
    """A problem gets a further message if this number rises."""
    since: int = 0


@dataclass(frozen=True, slots=True)
class Notification:
    title: str = ""
    body: str = ""
    is_end: bool = False
    """Whether this is an all-clear."""
