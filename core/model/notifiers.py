"""Receivers of the leader's messages. Times are nanoseconds since the epoch."""

from dataclasses import dataclass, field

from core.model.meta import Meta


@dataclass(frozen=True, slots=True)
class NotifierSpec:
    name: str = ""
    labels: frozendict[str, str] = frozendict()
    url: str = field(default="", repr=False)
    """A URL of the library apprise, or for a heartbeat one of HTTP. It is a secret."""
    is_heartbeat: bool = False
    team: str = ""
    """If set, the receiver gets only the problems of this team."""


@dataclass(frozen=True, slots=True)
class Alert:
    """A problem that has a message, but no all-clear yet."""

    key: str = ""
    """Identifies the cause."""
    title: str = ""
    stage: int = 0
    """A problem gets a further message if this number rises."""
    since: int = 0
    incident: str = ""
    """The key of the summary that has reported the problem last; empty if its own message has."""


@dataclass(frozen=True, slots=True)
class Notification:
    title: str = ""
    body: str = ""
    is_end: bool = False
    """Whether this is an all-clear."""
    key: str = ""
    """The same for all messages about one problem, and unique among clusters."""
    closes: tuple[str, ...] = ()
    """The keys of further incidents that have ended. Only on-call services are told."""


@dataclass(frozen=True, slots=True)
class Notifier:
    """A receiver of messages. `alerts` and `queue` change together, so a new leader continues where the last ended."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    spec: NotifierSpec = field(default_factory=NotifierSpec)
    alerts: tuple[Alert, ...] = ()
    queue: tuple[Notification, ...] = ()
    """The messages that the receiver has not accepted yet, oldest first."""
    dropped: int = 0
    """The number of messages before the first of `queue` that were dropped: it was full, or they stayed unconfirmed."""
    error: str = ""
    """Why the latest attempt has failed."""
    sent_at: int = 0
    """When the receiver last accepted a message. For a heartbeat: the first of its successes in a row."""
