"""A finding: one problem or fact about an object of the cluster, with a code and a remedy."""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from enum import IntEnum, StrEnum
from typing import NamedTuple

from core.clock import SECOND
from core.model import Service, Task
from core.model.routes import Route
from core.units import format_duration

_USUAL_WAIT = 10 * SECOND
ROLLBACK_WARNING = 3600 * SECOND
"""How long (ns) an automatic rollback or a failed release needs attention."""
START_TIME = 30 * SECOND
"""The time (ns) in which a program without a health check may still open its ports."""


class Severity(IntEnum):
    """The members are in the order in which findings are shown."""

    ERROR = 0
    """The subject does not work as specified."""
    WARNING = 1
    """The subject needs attention, but may work."""
    PROGRESS = 2
    """The subject is starting or being updated."""
    NOTE = 3
    """The subject works as specified."""


class Code(StrEnum):
    """The kind of a finding. Clients get these values, so they never change.

    The docstrings of the members become the reference of the codes.
    """

    PLACEMENT = "placement"
    """Tasks wait for a node, or no node can run them."""
    DEPENDENCY = "dependency"
    """The service waits for another service, or that service's tasks fail."""
    FAILURES = "failures"
    """Tasks have failed or were rejected."""
    NOT_RESTARTED = "not-restarted"
    """Tasks have ended, and the restart policy does not replace them; or a migration is due again."""
    KILLED = "killed"
    """In the last 15 minutes, a task was killed because it had not stopped within its grace period. Once
    `stop_grace_period` is raised or `init` is set, it is only a note."""
    OUT_OF_MEMORY = "out-of-memory"
    """In the last 15 minutes, a node ran out of memory, and it or its kernel ended a task."""
    STARTING = "starting"
    """Tasks have a node, but do not run yet."""
    NOT_READY = "not-ready"
    """A new task does not accept clients on its port, or responds with a server error."""
    RUNNING = "running"
    """Tasks run."""
    HEALTH = "health"
    """A running task fails its health check."""
    NO_HEALTH_CHECK = "no-health-check"
    """The service has no health check."""
    NOT_LISTENING = "not-listening"
    """A task does not listen where a published port or a route leads, or where other services connect."""
    NOT_INSPECTED = "not-inspected"
    """The task's node has not reported its health check and its ports."""
    PORT = "port"
    """Nodes cannot serve a published port."""
    NETWORK = "network"
    """Nodes cannot set up a network, or may lose its packets."""
    DATA_PATH = "data-path"
    """The packets of networks do not pass between nodes, because a firewall or a NAT blocks their UDP port."""
    RELAY_PORT = "relay-port"
    """Other nodes cannot connect to a node's TCP port 7947."""
    ENCRYPTION = "encryption"
    """A node blocks or delays the conversion of plain networks to encrypted ones."""
    MTU = "mtu"
    """Large packets are lost between nodes, while small ones pass."""
    PACKET_LOSS = "packet-loss"
    """A fifth or more of the probes between two nodes are lost."""
    NAME = "name"
    """A DNS name belongs to several services or containers."""
    NODE = "node"
    """A node is down or not ready, or a task stays on a node that it has to leave."""
    IMPAIRED = "impaired"
    """A node's disk or engine hangs, or a task is on such a node, or on one that loses large packets or all."""
    OFTEN_SILENT = "often-silent"
    """A node has missed its heartbeats and come back three times within an hour."""
    CLOCK = "clock"
    """A node's clock differs from the leader's by more than 5 s."""
    CLONE = "clone"
    """A second machine has a copy of a node's disk, and is kept out of the cluster."""
    HOST = "host"
    """A setting of a node's host may disturb networks."""
    DAEMON = "daemon"
    """Background work of a node's daemon has failed."""
    REPAIR = "repair"
    """In the last 24 hours, a node has removed a damaged image or undone an interrupted copy into a volume."""
    DISK = "disk"
    """A node's disk has used 85 % of its bytes or inodes, or will be full within two days."""
    PRESSURE = "pressure"
    """A node lacks disk space, inodes, memory or process ids and gets new tasks last, or its CPUs are saturated."""
    VERSIONS = "versions"
    """The nodes run different versions of pyswarm."""
    BACKUP = "backup"
    """The cluster's own backup has failed or is overdue, or a backup target has failed its check or lost snapshots."""
    NOTIFIER = "notifier"
    """A receiver of messages or of the heartbeat cannot be reached."""
    QUORUM = "quorum"
    """A manager cannot be reached, or the managers tolerate no failure."""
    LEADER = "leader"
    """The leader cannot be reached on its port, or gets too little CPU time, and has not handed over."""
    REMOVED_MANAGER = "removed-manager"
    """A manager that was removed runs again."""
    MEMBERS = "members"
    """How many members of a service with a quorum are healthy, and which are not."""
    UPDATE = "update"
    """An update or rollback runs, waits or is paused."""
    ROLLED_BACK = "rolled-back"
    """The last update has failed and was rolled back."""
    RELEASE = "release"
    """A stack's newest release runs, has failed or was reverted."""
    WORSE_PATHS = "worse-paths"
    """A release was kept although paths fail that had worked before it."""
    TTL = "ttl"
    """A stack has a ttl, after which it is removed with its data."""
    REPLICAS = "replicas"
    """The service has no replicas, or not all of its tasks exist yet."""
    STOPPED = "stopped"
    """`pyswarm stop` has stopped the service."""
    IMAGE = "image"
    """An image that the cluster stores lacks copies."""
    VOLUME = "volume"
    """A volume's data, backup or standby copy needs attention."""
    UNNAMED_VOLUME = "unnamed-volume"
    """Before an upgrade, a service has left the data of a volume without a name behind."""
    HIDDEN_FILES = "hidden-files"
    """A volume hides files that the service's image has changed or added."""
    VOLUME_TRANSFER = "volume-transfer"
    """A volume is being moved or restored, or its backup waits before it stops the tasks."""
    PATH = "path"
    """No node can give a service a path that it mounts."""
    ROUTE = "route"
    """A route responds, or the routers have not applied its last change."""
    ROUTE_LABELS = "route-labels"
    """A route has no effect."""
    ROUTER = "router"
    """No router runs, or a router cannot apply its configuration."""
    CERTIFICATE = "certificate"
    """A route's certificate is missing, lacks its intermediate, expires or cannot be renewed."""
    ROUTE_USERS = "route-users"
    """A route accepts no one, because the secret with its password is missing or invalid."""
    OPEN_PORT = "open-port"
    """A published port without a host address leads around a route's `password` or `allow`."""
    MAINTENANCE = "maintenance"
    """A route shows the maintenance page."""
    OUTLIER = "outlier"
    """Routes avoid a task that fails or hangs clearly more often than the others."""
    FAILING_REQUESTS = "failing-requests"
    """Most requests to a route fail or hang."""
    NO_SERVERS = "no-servers"
    """A route has no healthy task. It responds with the status 503, after a planned stop only when its `hold` ends."""
    CRON = "cron"
    """The next, failed, skipped or missed runs of a cron job."""
    AUTOSCALE = "autoscale"
    """What the autoscaler measures, and why it does not act."""
    SIDECAR = "sidecar"
    """A sidecar has a problem, or waits for its main service."""
    POLICY = "policy"
    """A service breaks the policy of its team, which has become stricter."""
    QUOTA = "quota"
    """A team has used 90 % of a quota."""
    FAILOVER = "failover"
    """Only among the risks: how a database, or the visitors' address, can survive the loss of a node."""
    TOKEN = "token"  # noqa: S105 - no secret
    """A user's token expires within two weeks, or has expired in the last week; or logins are suspended."""
    OUTAGE = "outage"
    """Only among the risks: services that would stay down without a node."""
    FEWER_TASKS = "fewer-tasks"
    """Only among the risks: services that would keep running with fewer tasks."""
    INTERRUPTION = "interruption"
    """Only among the risks: services that would be down until their tasks have started elsewhere."""
    DATA_LOSS = "data-loss"
    """Only among the risks: what would be lost with a node's disk."""
    LOG_LIMIT = "log-limit"
    """Only among the risks: logs are not rotated."""
    OPEN_DATABASE = "open-database"
    """Only among the risks: a database's or cache's port is published without an address, so other hosts reach it."""
    ZONES = "zones"
    """Only among the risks: nodes are far apart, and have no zones."""


OF_HOSTS = (Code.HOST, Code.DAEMON, Code.DISK)
"""These findings quote a node's reports, which name the objects of all teams."""
ADVISORIES = (Code.KILLED, Code.OUT_OF_MEMORY, Code.HIDDEN_FILES, Code.UNNAMED_VOLUME)
"""These warnings never explain why tasks do not run."""


class SubjectKind(StrEnum):
    """Clients get these values, so they never change. The list of all findings has the members' order."""

    CLUSTER = "cluster"
    NOTIFIER = "notifier"
    BACKUP_TARGET = "backup-target"
    NODE = "node"
    VOLUME = "volume"
    PATH = "path"
    IMAGE = "image"
    TEAM = "team"
    STACK = "stack"
    SERVICE = "service"
    TASK = "task"
    ROUTE = "route"
    ZONE = "zone"


class Subject(NamedTuple):
    """The object that a finding is about. Routes, stacks and zones have no id."""

    kind: SubjectKind
    name: str = ""
    id: str = ""


CLUSTER = Subject(SubjectKind.CLUSTER)


class Remedy(NamedTuple):
    words: str
    command: str = ""

    def __str__(self) -> str:
        return ": ".join(filter(None, self))


@dataclass(frozen=True, slots=True)
class Finding:
    """Programs decide by `code` and `severity`. The texts are for people, and may change."""

    code: Code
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
    command: str = ""
    """The command that carries out the remedy."""
    subject: Subject | None = None
    """The function that collects the findings about an object sets it, with `about`."""
    services: tuple[str, ...] = ()
    """In the list of all findings: the names of the services that the finding concerns."""
    replaces_data: bool = False
    """Whether the command replaces data, so that it is only for the time after a loss."""

    @property
    def advice(self) -> str:
        """The remedy and its command, as one text."""
        return ": ".join(filter(None, (self.remedy, self.command)))

    @property
    def is_problem(self) -> bool:
        return self.severity <= Severity.WARNING


def about(subject: Subject, findings: Iterable[Finding]) -> list[Finding]:
    """Return the findings with the most severe first. Those without a subject get `subject`."""
    return in_order(item if item.subject else replace(item, subject=subject) for item in findings)


def subject_of(service: Service) -> Subject:
    return Subject(SubjectKind.SERVICE, service.spec.name, service.id)


def in_order(findings: Iterable[Finding]) -> list[Finding]:
    """Return the findings with the most severe first."""
    return sorted(findings, key=lambda finding: finding.severity)


def severity_of_wait(duration: int) -> Severity:
    """Return the severity of a wait that is usual during a start. `duration` is in nanoseconds."""
    return Severity.PROGRESS if duration < _USUAL_WAIT else Severity.WARNING


def whole_seconds(duration: int) -> str:
    """Return a duration (ns) as text, rounded up to seconds."""
    return format_duration(max(1, -(-duration // SECOND)) * SECOND)


def roughly(duration: int) -> str:
    """Return a duration (ns) in whole days, hours or minutes."""
    for unit, size in (("days", 24 * 3600 * SECOND), ("hours", 3600 * SECOND), ("minutes", 60 * SECOND)):
        if duration >= 2 * size:
            return f"{duration // size} {unit}"
    return "less than 2 minutes"
