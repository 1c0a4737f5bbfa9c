"""The codes and settings of releases. The codes are stored, and clients get them, so they never change."""

from enum import StrEnum

SAFE, SWARM = "safe", "swarm"
"""The release policies. A cluster without one has `swarm`."""
DEFAULT_HISTORY = 5
"""The number of a stack's successful releases that a new cluster can restore."""
ORDER_KEY = "deploy.update_config.order"
REPLICAS_KEY = "deploy.replicas"
KEPT_RECORDS = 20
NO_LIMIT = -1
"""The timeout of a release that waits for ever."""


class State(StrEnum):
    WAITING = "waiting"
    """A one-shot service of an earlier release still runs."""
    RUNNING = "running"
    REVERTING = "reverting"
    SUCCEEDED = "succeeded"
    REVERTED = "reverted"
    FAILED = "failed"
    """The release has failed and was not reverted, or its revert has failed too."""
    SUPERSEDED = "superseded"


ACTIVE = (State.WAITING, State.RUNNING, State.REVERTING)


class Revert(StrEnum):
    """Whether a failed release is reverted."""

    NEVER = "never"
    DEFAULT = "default"
    """The revert spares the services that `Spared` lists."""
    ALWAYS = "always"
    """The revert spares only one-shot services."""


class Action(StrEnum):
    """The change that a release makes to a service."""

    CREATE = "create"
    UPDATE = "update"
    REMOVE = "remove"
    RUN = "run"
    """The spec stays, but the service restarts or runs again, or the update of an earlier release continues."""
    KEEP = "keep"
    SKIP = "skip"
    """A rollback leaves a one-shot service alone."""


class Method(StrEnum):
    """How a release replaces the tasks of a service."""

    SWITCH = "switch"
    """All new tasks start beside the old ones, which stay until the watch is over."""
    BATCHES = "batches"
    """Each old task stops when its successor is ready."""
    STOP_FIRST = "stop-first"
    """Each old task stops when its successor is prepared, and then that starts."""
    CANARY = "canary"


class Spared(StrEnum):
    """Why a revert leaves a service alone."""

    ONE_SHOT = "one-shot"
    FIRST_RELEASE = "first-release"
    PAUSED = "paused"
    DATA = "data"
    """A newer image already runs on a volume for one writer, and may have converted its data."""
    RETURNED = "returned"
    """The earlier version has failed on such a volume, so the service has got the newer one again."""
    NEEDED = "needed"
    """The release has added the service, and one that is spared for its data depends on it."""
    GROUP = "group"
    """Its revert would restart its main service or a sidecar, which is converting its data."""


FOR_DATA = (Spared.DATA, Spared.RETURNED)


class SmokeState(StrEnum):
    """The state of a smoke test in a release. A failure has no state: it is stored as the release's cause."""

    NOT_NEEDED = "not-needed"
    SKIPPED = "skipped"
    DUE = "due"
    REPEATED = "repeated"
    """The test runs again, because a node had a fault during the first run."""
    PASSED = "passed"


PENDING_TESTS = (SmokeState.DUE, SmokeState.REPEATED)


class Pools(StrEnum):
    """The tasks that connection pools use after a switch."""

    OLD = "old"
    NEW = "new"


class Progress(StrEnum):
    WAITING = "waiting"
    UPDATING = "updating"
    WATCHING = "watching"
    """All new tasks run, but their monitor period is not over."""
    RETIRING = "retiring"
    """The watch is over, and old tasks finish their requests."""
    DONE = "done"
    FAILED = "failed"
    REVERTING = "reverting"
    REVERTED = "reverted"
    UNTOUCHED = "untouched"
    """The release has ended before the service got its spec."""


class Cause(StrEnum):
    """Why a release has not succeeded."""

    TASK_FAILED = "task-failed"
    OUT_OF_MEMORY = "out-of-memory"
    """A node has run out of memory, and has killed a new task."""
    CANARY_FAILED = "canary-failed"
    ONE_SHOT_FAILED = "one-shot-failed"
    SMOKE_TEST_FAILED = "smoke-test-failed"
    BACKUP_FAILED = "backup-failed"
    WRONG_PORT = "wrong-port"
    NOT_READY = "not-ready"
    ERRORS = "errors"
    """The stack's routes give clearly more errors than before the release."""
    NO_NODE = "no-node"
    """A replica is down, and no node can take its new version."""
    NO_PROGRESS = "no-progress"
    DEADLINE = "deadline"
    REFUSED = "refused"
    """A spec was refused when its turn came."""
    CANCELLED = "cancelled"
    SUPERSEDED = "superseded"
    CHANGED = "changed"
    """A user has changed or removed one of the release's services."""


class Outcome(StrEnum):
    """The result of a request for a release."""

    CREATED = "created"
    JOINED = "joined"
    """The active release has the same specs."""
    UNCHANGED = "unchanged"
