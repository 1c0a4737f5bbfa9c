"""A finding about a service, with its kind and severity."""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import IntEnum, StrEnum

from core.clock import SECOND
from core.model import Task
from core.model.routes import Route
from core.units import format_duration

_USUAL_WAIT = 10 * SECOND
START_TIME = 30 * SECOND
"""The time (ns) in which a program without a health check may still open its ports."""


class Severity(IntEnum):
    """The members are in the order in which findings are shown."""

    ERROR = 0
    """The service does not run as specified."""
    WARNING = 1
    """The service needs attention, but may work."""
    PROGRESS = 2
    """The service is starting or being updated."""
    NOTE = 3
    """The service runs as specified."""


class Kind(StrEnum):
    """Clients get these values, so they never change."""

    PLACEMENT = "placement"
    DEPENDENCY = "dependency"
    FAILURES = "failures"
    NOT_RESTARTED = "not-restarted"
    STARTING = "starting"
    RUNNING = "running"
    HEALTH = "health"
    NO_HEALTH_CHECK = "no-health-check"
    NOT_LISTENING = "not-listening"
    NOT_INSPECTED = "not-inspected"
    PORT = "port"
    NETWORK = "network"
    NAME = "name"
    NODE = "node"
    HOST = "host"
    DAEMON = "daemon"
    UPDATE = "update"
    ROLLED_BACK = "rolled-back"
    REPLICAS = "replicas"
    IMAGE = "image"
    VOLUME = "volume"
    VOLUME_TRANSFER = "volume-transfer"
    ROUTE = "route"
    ROUTE_LABELS = "route-labels"
    ROUTER = "router"
    CERTIFICATE = "certificate"
    NO_SERVERS = "no-servers"
    CRON = "cron"
    AUTOSCALE = "autoscale"
    SIDECAR = "sidecar"


@dataclass(frozen=True, slots=True)
class Finding:
    kind: Kind
    severity: Severity
    message: str
    remedy: str = ""
    task: Task | None = None
    """The task whose container can show more."""
    is_undecided: bool = False
    """Whether the tasks may just need more time. Commands that wait do not end while there is such a finding."""
    details: tuple[str, ...] = ()
    """Lines from the task's node, such as the task's output. They can contain secrets: never store or log them."""
    route: Route | None = None
    url: str = ""
    """The route's URL."""
    port: int = 0
    """The port in `task` to which the route leads."""


def in_order(findings: Iterable[Finding]) -> list[Finding]:
    """Return the findings with the most severe first."""
    return sorted(findings, key=lambda finding: finding.severity)


def severity_of_wait(duration: int) -> Severity:
    """Return the severity of a wait that is usual during a start. `duration` is in nanoseconds."""
    return Severity.PROGRESS if duration < _USUAL_WAIT else Severity.WARNING


def whole_seconds(duration: int) -> str:
    """Return a duration (ns) as text, rounded up to seconds."""
    return format_duration(max(1, -(-duration // SECOND)) * SECOND)
