"""Releases, and the requests that make them. core.settings.releases has the values of their codes."""

from dataclasses import dataclass, field

from core.model.meta import Meta
from core.model.network import NetworkAddress, NetworkSpec
from core.model.requests import Evidence
from core.model.spec import ConfigSpec, SecretSpec, ServiceSpec


@dataclass(frozen=True, slots=True)
class Origin:
    """Identifies the project from which a stack was deployed, in any of its clones."""

    first_commit: str = ""
    """Empty for a shallow clone, and without Git."""
    remotes: tuple[str, ...] = ()
    """Checksums of the names of the repository's remotes."""
    folder: str = ""
    """The project's folder in the repository; without Git, the last two parts of its path."""


@dataclass(frozen=True, slots=True)
class ReleaseInputs:
    """Says what a deployment has read. Paths begin at the project's folder; files outside it are `.../NAME`."""

    files: tuple[str, ...] = ()
    profiles: tuple[str, ...] = ()
    env_files: tuple[str, ...] = ()
    has_stored_variables: bool = False
    has_named_files: bool = False
    """Whether flags, the shell or the stored variables chose files, and not only the folder's contents."""
    variable_digests: frozendict[str, str] = field(default=frozendict(), repr=False)
    """Those of the stored variables, by their names. Empty if only some services were deployed."""
    services: tuple[str, ...] = ()
    """The names of the services that these files and profiles describe. Empty in records of 0.7.0 and earlier."""


@dataclass(frozen=True, slots=True)
class ReleaseOptions:
    is_safe: bool = False
    """Whether the policy is `safe`. An update then waits for all its changed dependencies, not only for one-shot
    services. The API calls this `Ordered`."""
    revert: str = ""
    keep_paused: tuple[str, ...] = ()
    """The names of the services whose failure action `pause` is the user's choice, and not the default."""
    timeout: int = 0
    """The deadline of a release with a revert. Any other release fails after a time without progress, but no sooner."""
    message: str = ""
    commit: str = ""
    is_dirty: bool = False
    """Whether the project had uncommitted changes."""
    client_user: str = ""
    client_host: str = ""
    by: str = ""
    """Like `Service.changed_by`."""
    origin: Origin | None = None
    commit_time: int = 0
    is_restart: bool = False
    """Whether the release replaces tasks, and keeps the services' settings."""
    may_stop_first: tuple[str, ...] = ()
    """The names of the services whose files demand no order. They stop first with one replica, or without room."""
    accepts_errors: bool = False
    """Whether failed requests only cause a warning."""
    inputs: ReleaseInputs | None = None
    is_strict: bool = False
    """Whether the release fails if it would be kept although paths became worse."""
    skips_tests: bool = False
    images_from: str = ""
    """For a promotion: the `Release.name` of the other stack's release. The commit is then that release's."""


@dataclass(frozen=True, slots=True)
class UpdatePlan:
    """Says how a release replaces the tasks of a service."""

    method: str = ""
    """A `core.settings.releases.Method`; empty if no task is replaced."""
    why: str = ""
    key: str = ""
    """The key of the compose file, or the label, that changes the method; empty if none does."""
    has_outage: bool = False
    """Whether the service has no running task for a while."""
    lacks_room: bool = False
    """Whether the method was chosen because the nodes have no room for the one that the service's settings give."""
    is_stateful: bool = False
    """Whether it stops first because a second task would lack the first one's data."""
    follows: tuple[str, ...] = ()
    """The services that must have replaced their tasks first, because they need the same room."""
    unplaceable: str = ""
    """Names a new task that no node could run, with the reason."""
    refilled: int = 0
    """The number of replicas that start although their restart policy has left them off."""
    may_lack_memory: bool = False
    """Whether the file demands an overlap for which the measured memory is not enough."""
    keeps_standby: bool = False
    """Whether the last proved version's tasks stay during the switch, beside those of a superseded release."""
    task_limits: frozendict[str, int] = frozendict()
    """How many of the service's tasks each node with little memory may have at the same time, by the node's id."""


@dataclass(frozen=True, slots=True)
class ReleasedService:
    name: str = ""
    action: str = ""
    is_one_shot: bool = False
    had_completed: bool = False
    """Whether the service had run to completion, so that its earlier spec would run it again."""
    after: tuple[str, ...] = ()
    """The services that get their specs first."""
    awaits: tuple[str, ...] = ()
    """The services that must be ready or complete first."""
    replicas: int | None = None
    """The count when the release was made. If it changes before the service's turn, the release keeps that count."""
    spared: str = ""
    """Why the revert leaves the service alone."""
    is_removed_last: bool = False
    """Whether the service stays until the watch is over."""
    conflict: str = ""
    """Why a release with a watch removes the service before it changes the others."""
    plan: UpdatePlan | None = None
    """None for a removal, under the policy `swarm`, and in records of version 0.5.0 and earlier."""
    volumes: tuple[str, ...] = ()
    """The volumes and paths with data on which a new image had started when the revert began. Empty under `swarm`."""
    was_stopped: bool = False
    """Whether a deployment has found the service stopped. It starts the service, and its revert stops it again."""
    replaced_volumes: tuple[str, ...] = ()
    """For a migration: the volumes whose data was replaced after its last run."""
    smoke_test: str = ""
    """A `core.settings.releases.SmokeState`, if the service is a smoke test."""
    awaits_tests: bool = False
    """Whether its new tasks get no clients before the release's smoke tests have passed."""
    untested: str = ""
    """Why or when visitors can meet its new tasks before that."""


@dataclass(frozen=True, slots=True)
class ReleaseSpecs:
    specs: tuple[ServiceSpec, ...] = ()
    """All services of the stack after the release."""
    earlier: tuple[ServiceSpec, ...] = ()
    """What a revert restores. A changed service without such a spec did not exist."""


@dataclass(frozen=True, slots=True)
class ReleaseCause:
    code: str = ""
    message: str = ""
    service: str = ""
    task_id: str = ""
    release: int = 0
    """The number of the release that has superseded this one."""
    output: str = ""
    """The `TaskStatus.output` of a smoke test."""


@dataclass(frozen=True, slots=True)
class ReleasedObject:
    """A network, secret or config that a release has created, or to which it has added a version."""

    kind: str = ""
    name: str = ""
    id: str = ""
    is_new: bool = False


@dataclass(frozen=True, slots=True)
class ReleaseBackup:
    """The backup of a volume that a release makes before a migration or a database's new image."""

    volume: str = ""
    """The volume's name."""
    is_requested: bool = False
    earlier_data_at: int = 0
    """The time of the volume's newest backup at the request."""
    target: str = ""
    snapshot: str = ""
    """Set when all backups of the release are complete."""
    partners: tuple[str, ...] = ()
    """The volumes that a restore of the snapshot also restores."""


@dataclass(frozen=True, slots=True)
class ReleaseWatch:
    """The state of a release that keeps the old version until the new one has proved itself."""

    requests_before: int = 0
    """The latest requests to the stack's routes before the release. A new leader knows nothing else about them."""
    errors_before: int = 0
    has_counts: bool = False
    is_over: bool = False
    """Whether the new version has passed. From then on, nothing is reverted."""
    withdrawn: tuple[str, ...] = ()
    """The ids of the services to be removed, once only `old_clients` reach them. The watch shows who misses them."""
    old_clients: tuple[str, ...] = ()
    """The ids of the tasks that the release replaces or removes."""
    is_prolonged: bool = False
    """Whether the watch has had to wait for more requests."""
    evidence: Evidence | None = None
    """Set at the end of the watch of a stack with routes."""
    passed_at: int = 0
    repeated_at: int = 0
    """When a leader of version 0.5.0 began a second watch, for connection pools."""
    changes: tuple[ReleaseCause, ...] = ()
    """The users' updates of services that the release still judges. If it passes, it ends as superseded by them."""
    has_recovered: bool = False
    """Whether the paths with which the release was kept have worked again since."""


@dataclass(frozen=True, slots=True)
class RemovedService:
    name: str = ""
    id: str = ""
    virtual_ips: tuple[NetworkAddress, ...] = ()
    """A service with this name gets them again."""


@dataclass(frozen=True, slots=True)
class ReleaseMark:
    """Says which release has set a service's spec."""

    id: str = ""
    number: int = 0
    at: int = 0
    is_revert: bool = False
    is_one_shot: bool = False


@dataclass(frozen=True, slots=True)
class Expiry:
    """Says when the leader removes a stack."""

    ttl: int = 0
    at: int = 0
    """The time of the last deployment, plus `ttl`."""
    volumes: tuple[str, ...] = ()
    """The names of the volumes that the stack's deployments have introduced. No others are deleted."""
    is_paused: bool = False
    """Set from a restore of the cluster until the next deployment. A user may have ended the ttl after the backup."""


@dataclass(frozen=True, slots=True)
class StatedUpdate:
    """Says what the files state about a service's updates. Its spec has values for these in any case."""

    has_order: bool = False
    has_rollback_order: bool = False
    has_pace: bool = False
    """Whether they set a `parallelism` or a `delay`."""
    has_dependents: bool = False
    """Whether a service of the files, other than its sidecars, names it in `depends_on`."""


@dataclass(frozen=True, slots=True)
class WantedService:
    spec: ServiceSpec = field(default_factory=ServiceSpec)
    after: tuple[str, ...] = ()
    stated: StatedUpdate | None = None
    """Set if the leader is to choose the order."""


@dataclass(frozen=True, slots=True)
class ReleaseRequest:
    """A deployment, a rollback (`is_rollback`) or a restart (`options.is_restart`)."""

    stack: str = ""
    options: ReleaseOptions = field(default_factory=ReleaseOptions)
    services: tuple[WantedService, ...] = ()
    networks: tuple[NetworkSpec, ...] = ()
    secrets: tuple[SecretSpec, ...] = ()
    configs: tuple[ConfigSpec, ...] = ()
    prune: bool = False
    is_rollback: bool = False
    rollback_to: int = 0
    """A release's number; 0 for the state before the last change."""
    run_jobs: bool = False
    """Whether a rollback includes one-shot services."""
    credentials: frozendict[str, str] = field(default=frozendict(), repr=False)
    """The registries' credentials for a rollback, by the names of the services."""
    ttl: int | None = None
    """The time after which the leader removes the stack; 0 ends an earlier ttl."""
    restarted: tuple[str, ...] = ()
    """The names of the services of a restart; empty for all that run."""
    removed: tuple[str, ...] = ()
    """The names of the services that a deployment removes without `prune`, unless it has them in `services`."""


@dataclass(frozen=True, slots=True)
class Release:
    """One deployment or rollback of a stack. Its progress follows from `Service.release` and from the tasks."""

    id: str = ""
    meta: Meta = field(default_factory=Meta)
    stack: str = ""
    number: int = 0
    state: str = ""
    """A `core.settings.releases.State`."""
    options: ReleaseOptions = field(default_factory=ReleaseOptions)
    services: tuple[ReleasedService, ...] = ()
    """All services of the stack, each after those that it waits for."""
    specs: bytes = field(default=b"", repr=False)
    """The compressed `ReleaseSpecs`. They never change, but are dropped with `has_specs`."""
    has_specs: bool = False
    pins: tuple[str, ...] = ()
    """The references of the cluster's images, and the ids of the secrets and configs, that the specs need."""
    earlier_pins: tuple[str, ...] = ()
    """The same for the earlier specs."""
    objects: tuple[ReleasedObject, ...] = ()
    is_rollback: bool = False
    rollback_to: int = 0
    undoes: int = 0
    """The number of the release whose changes a rollback without a number undoes."""
    previous: int = 0
    """The number of the last release that had succeeded before this one."""
    cause: ReleaseCause | None = None
    revert_cause: ReleaseCause | None = None
    """Why the revert has failed."""
    ended_at: int = 0
    """Set when an ended release is changed. Until then, its last change is its end."""
    expiry: Expiry | None = None
    """Counts only in the stack's newest release."""
    backups: tuple[ReleaseBackup, ...] = ()
    watch: ReleaseWatch | None = None
    """Set under the policy `safe`."""
    removed: tuple[RemovedService, ...] = ()
    """The services that were removed while this was the stack's newest release."""
    restores: int = 0
    """The number of the release to which a rollback returns, if that is known."""

    @property
    def name(self) -> str:
        return f"{self.stack}/{self.number}"


@dataclass(frozen=True, slots=True)
class ReleaseResult:
    """The response to a `ReleaseRequest`."""

    outcome: str = ""
    """A `core.settings.releases.Outcome`."""
    release: Release | None = None
    objects: tuple[ReleasedObject, ...] = ()
    skipped: tuple[str, ...] = ()
    """The one-shot services that a rollback leaves alone."""
    outages: frozendict[str, str] = frozendict()
    """The announcements of restarts that clients will notice, by the services' names. Only a dry run has them."""
    gaps: tuple[str, ...] = ()
    """The same for routes, ports and networks that change their services."""
    repeated_outages: frozendict[str, str] = frozendict()
    """The `outages` that the services' last updates had too, without the advice."""
