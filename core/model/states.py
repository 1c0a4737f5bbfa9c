"""The enumerations of the model. The number of a member never changes, because numbers are stored and sent."""

from enum import IntEnum


class TaskState(IntEnum):
    """The observed or desired state of a task. As in Swarm, neither state ever changes to a lower number."""

    NEW = 0
    PENDING = 64
    ASSIGNED = 192
    ACCEPTED = 256
    PREPARING = 320
    READY = 384
    STARTING = 448
    RUNNING = 512
    COMPLETE = 576
    SHUTDOWN = 640
    FAILED = 704
    REJECTED = 768
    REMOVE = 800
    """A desired state only. The task object is deleted after its container."""
    ORPHANED = 832


class NodeState(IntEnum):
    UNKNOWN = 0
    DOWN = 1
    READY = 2
    DISCONNECTED = 3


class Silence(IntEnum):
    """Says which tasks wait for a node that is down, because their containers may still run."""

    NONE = 0
    """No task waits."""
    SHORT = 1
    """All tasks wait, because the node's grace period is not over."""
    LONG = 2
    """Only those tasks wait that no other node may take over."""


class Availability(IntEnum):
    ACTIVE = 0
    PAUSE = 1
    DRAIN = 2


class Role(IntEnum):
    WORKER = 0
    MANAGER = 1


class Reachability(IntEnum):
    UNKNOWN = 0
    UNREACHABLE = 1
    REACHABLE = 2


class ServiceMode(IntEnum):
    REPLICATED = 0
    GLOBAL = 1
    REPLICATED_JOB = 2
    GLOBAL_JOB = 3

    @property
    def has_replicas(self) -> bool:
        return self is ServiceMode.REPLICATED

    @property
    def is_job(self) -> bool:
        """Whether the service is a job. A job's tasks are not restarted once they have completed."""
        return self in (ServiceMode.REPLICATED_JOB, ServiceMode.GLOBAL_JOB)


class DependencyCondition(IntEnum):
    """The state that a service must reach before its dependents start."""

    SERVICE_STARTED = 0
    SERVICE_HEALTHY = 1
    SERVICE_COMPLETED_SUCCESSFULLY = 2


class RestartCondition(IntEnum):
    ANY = 0
    ON_FAILURE = 1
    NONE = 2


class UpdateOrder(IntEnum):
    STOP_FIRST = 0
    START_FIRST = 1


class FailureAction(IntEnum):
    PAUSE = 0
    CONTINUE = 1
    ROLLBACK = 2


class UpdateState(IntEnum):
    UNKNOWN = 0
    UPDATING = 1
    PAUSED = 2
    COMPLETED = 3
    ROLLBACK_STARTED = 4
    ROLLBACK_PAUSED = 5
    ROLLBACK_COMPLETED = 6


class Protocol(IntEnum):
    TCP = 0
    UDP = 1
    SCTP = 2


class PublishMode(IntEnum):
    INGRESS = 0
    HOST = 1


class EndpointMode(IntEnum):
    VIP = 0
    DNSRR = 1


class MountType(IntEnum):
    BIND = 0
    VOLUME = 1
    TMPFS = 2


class ReadyState(IntEnum):
    """The result of the check of a task's ports (core.settings.ready)."""

    NOT_LISTENING = 0
    WRONG_ADDRESS = 1
    NO_RESPONSE = 2
    SERVER_ERROR = 3
    READY = 4
