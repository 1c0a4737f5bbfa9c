"""The interface of the control API, in the types of core.model.

A declaration here is all that forwarding needs: its decorator says when the call is retried, and its type hints select
the encoding (see manager.control.values). `Control` implements each call, and `TeamControl` checks or refuses it.
"""

from collections.abc import AsyncGenerator, Mapping, Sequence
from typing import NamedTuple, Protocol

from core.model import (
    AddedImage,
    Cluster,
    ClusterSpec,
    Explanation,
    Image,
    ImageSpec,
    LogBlock,
    LogOptions,
    Node,
    NodeSpec,
    Release,
    ReleaseRequest,
    ReleaseResult,
    RouterSpec,
    SecretOrConfigKind,
    SecretOrConfigSpec,
    SecretSpec,
    Service,
    ServiceSpec,
    StoreObject,
    Task,
    TokenChange,
    UpdateOrder,
    VolumeCommand,
)
from core.model.autoscale import AutoscaleStatus
from core.model.traffic import NO_REPORTS, RoutingStatus
from manager.control.retries import read, repeatable_write, write
from manager.diagnosis import Finding, ServiceStatus
from manager.diagnosis.counts import TaskCounts
from manager.state.store import Kind, View
from manager.streams.watch import Changes, Selector
from manager.transactions.cluster import Rotations

NO_ROTATIONS = Rotations()


class State(NamedTuple):
    view: View
    """The live store, which can change at the next `await`."""
    now: int
    """The manager's time in nanoseconds since the epoch."""


Filters = Mapping[str, Sequence[str]]
"""Docker's list filters. An object must match all values of a label filter, and one value of every other filter."""


class LeaderApi(Protocol):
    """The calls that only the leader can answer. The other managers forward them (see manager.control.remote).

    All errors are defined in core.errors. Every method may raise NotLeader, NoQuorum and Unavailable. A write may also
    raise UnknownOutcome.

    A `ref` is an id, a name (of a node: its hostname) or an unambiguous prefix of an id. An unknown `ref` raises
    NotFound, an ambiguous `ref` InvalidArgument. A `version` is the `meta.version` of the object that the caller read;
    if the object has changed since, the call raises OutOfSequence. A response contains every change that was
    acknowledged before the call.

    `by` names the user who changes a service, for `Service.changed_by`.
    """

    @write
    async def update_cluster(self, version: int, spec: ClusterSpec, rotations: Rotations = NO_ROTATIONS) -> Cluster: ...

    @read
    async def list_nodes(self, filters: Filters) -> list[Node]:
        """Return the nodes that match. The status of a manager shows whether the leader can reach it."""
        ...

    @read
    async def get_node(self, ref: str) -> Node: ...

    @write
    async def update_node(self, node_id: str, version: int, spec: NodeSpec, force: bool = False) -> Node:
        """Replace a node's spec. A new role takes effect only after the call has returned.

        Raises FailedPrecondition for a demotion that would lose the quorum, and without `force` for a change that
        would take a service below its own quorum.
        """
        ...

    @write
    async def remove_node(self, ref: str, force: bool) -> None:
        """Remove a node. Raises FailedPrecondition for a manager, and for a ready node unless `force` is set."""
        ...

    @repeatable_write
    async def create_service(self, spec: ServiceSpec, request_id: bytes, by: str = "") -> Service:
        """Create a service. Repeated calls with the same `request_id` create one service."""
        ...

    @write
    async def update_service(self, service_id: str, version: int, spec: ServiceSpec, by: str = "") -> Service: ...

    @write
    async def rollback_service(self, service_id: str, version: int, by: str = "") -> Service:
        """Swap the service's spec with its previous spec. Raises FailedPrecondition if there is no previous spec."""
        ...

    @write
    async def promote_service(self, ref: str, by: str = "") -> Service:
        """Skip the remaining steps of a canary update. Raises FailedPrecondition if the service has no canary."""
        ...

    @write
    async def rebalance_service(self, ref: str, max_unavailable: int, order: UpdateOrder) -> Service:
        """Request a rebalance, which spreads the tasks of a replicated service evenly over the nodes.

        `Service.rebalance` shows the progress. Raises FailedPrecondition while the service is being updated.
        """
        ...

    @write
    async def remove_service(self, ref: str, by: str = "") -> None: ...

    @read
    async def dry_run_service(self, spec: ServiceSpec) -> Explanation:
        """Return on which nodes the tasks of a new service would run. Raises the errors of `create_service`."""
        ...

    @read
    async def explain_service(self, ref: str) -> Explanation:
        """Return for each node whether it can run one more task of the service, and if not, why."""
        ...

    @read
    async def explain_task(self, ref: str) -> Explanation: ...

    @read
    async def routing_status(self, service_ids: list[str]) -> RoutingStatus:
        """Return what the routers have reported about the routes of these services; without ids, of all services."""
        ...

    @read
    async def autoscale_status(self, service_ids: list[str]) -> list[AutoscaleStatus]:
        """Return the autoscaler's last decisions about these services; without ids, about all services."""
        ...

    @write
    async def update_secret_or_config(self, item_id: str, version: int, spec: SecretOrConfigSpec) -> None:
        """Replace the labels of a secret or config. Raises InvalidArgument for any other change.

        Empty data in `spec` means unchanged data.
        """
        ...

    @repeatable_write
    async def add_secret_or_config_version(
        self,
        kind: SecretOrConfigKind,
        ref: str,
        data: bytes,
        request_id: bytes,
        keep_services: bool = False,
        by: str = "",
    ) -> str:
        """Create a new version of a secret or config with `data`, and return the version's id.

        A call with the same `request_id`, or with the data of the newest version, creates no further version.

        All services that use an older version are changed to the new version, unless `keep_services` is set.

        Raises FailedPrecondition while an update or rollback of one of these services is unfinished or paused. If an
        update begins during the call, some services may already use the new version. Repeat the call to change the
        other services.
        """
        ...

    @repeatable_write
    async def create_object(self, item: StoreObject, request_id: bytes) -> str:
        """Create an object with the kind and the spec of `item`, and return its id (see manager.control.kinds).

        Repeated calls with the same `request_id` create one object. Raises AlreadyExists if the name is in use.
        """
        ...

    @write
    async def update_object(self, item: StoreObject) -> None:
        """Give the object with the id and the version of `item` its spec."""
        ...

    @write
    async def remove_object(self, kind: Kind, ref: str) -> None:
        """Remove an object, and of a secret or config all versions. Refuses an object that is in use."""
        ...

    @write
    async def change_tokens(self, change: TokenChange) -> None:
        """Add and remove tokens of a user. Raises Unauthenticated if the user or a removed token is missing."""
        ...

    @write
    async def command_volume(self, command: VolumeCommand) -> None:
        """Store a user's command for the volume with this name or id. The nodes execute it later."""
        ...

    @repeatable_write
    async def request_run(self, ref: str, is_check: bool) -> None:
        """Let the leader check a backup target, or back the cluster up to it. The target's object shows the result."""
        ...

    @repeatable_write
    async def accept_loss(self, ref: str) -> None:
        """End the error about the snapshots that have vanished from a backup target."""
        ...

    @write
    async def update_router(
        self, version: int, spec: RouterSpec, restart: bool = False, renew_image: bool = False, by: str = ""
    ) -> None:
        """Replace the router's settings. `version` is 0 while no router is stored. Raises OutOfSequence.

        `restart` replaces the router's tasks. `renew_image` makes the default image again from the leader's HAProxy.
        """
        ...

    @repeatable_write
    async def submit_release(self, request: ReleaseRequest, request_id: bytes, dry_run: bool = False) -> ReleaseResult:
        """Check a whole deployment or rollback, and store it. Repeated calls with one `request_id` make one release.

        Return after the services that wait for nothing have their specs. Raises ResourceExhausted for a large stack.
        """
        ...

    @repeatable_write
    async def set_stopped(self, stack: str, names: list[str], is_stopped: bool, by: str) -> None:
        """Stop or start the named services of the stack, or all. Raises FailedPrecondition during a release."""
        ...

    @write
    async def cancel_release(self, stack: str, by: str = "") -> Release:
        """Revert the stack's active release. Raises FailedPrecondition if there is none."""
        ...

    @write
    async def change_environment(
        self, stack: str, values: Mapping[str, str], unset: list[str], overwrites: bool
    ) -> None:
        """Set and remove stored variables. Without `overwrites`, raise AlreadyExists if one has another value."""
        ...

    @repeatable_write
    async def set_maintenance(self, stack: str, enabled: bool, allow: list[str], by: str) -> None:
        """Start or end the maintenance of the stack's routes. `allow` has the networks that it exempts."""
        ...

    @read
    async def check_router_image(self) -> None:
        """Raise FailedPrecondition if a first route would find no image for the router."""
        ...

    @repeatable_write
    async def add_image(self, spec: ImageSpec, node_id: str) -> AddedImage:
        """Begin the push of an image whose blobs are on this node. Can be repeated."""
        ...

    @repeatable_write
    async def tag_image(self, image_id: str, tag: str, labels: Mapping[str, str]) -> None:
        """Finish a push: move `tag`, which may be empty, to the image, and replace its labels."""
        ...

    @write
    async def remove_image(self, ref: str) -> None:
        """Remove an image (see `manager.images.catalog.find_image`). Raises FailedPrecondition while it is in use."""
        ...

    @write
    async def prune_images(self, min_age: int, kept_builds: int, with_pushed_tags: bool) -> list[Image]:
        """Remove and return the unused images that are older than `min_age` (ns), except the last builds.

        Images with a pushed tag are removed only `with_pushed_tags`.
        """
        ...

    @read
    async def invite_node(self, node_id: str, stream_id: str, ticket: bytes, addr: str) -> None:
        """Let a node open a stream to the manager at `addr` (see manager.streams).

        Raises Unavailable if the node has no session.
        """
        ...

    def logs(
        self, service_refs: Sequence[str], task_refs: Sequence[str], options: LogOptions
    ) -> AsyncGenerator[LogBlock]:
        """Yield the log lines of services and tasks, in batches."""
        ...


class ControlApi(LeaderApi, Protocol):
    """All control calls. Every manager answers the calls below from its own store."""

    @read
    async def get_cluster(self) -> Cluster:
        """Return the cluster with its join tokens, without the root's key and the unlock key."""
        ...

    @read
    async def get_unlock_key(self) -> bytes:
        """Return the key that unlocks managers, empty if autolock is off."""
        ...

    @read
    async def list_services(self, filters: Filters) -> list[tuple[Service, TaskCounts]]: ...

    @read
    async def get_service(self, ref: str) -> Service: ...

    @read
    async def service_findings(
        self, ref: str, routing: RoutingStatus = NO_REPORTS, autoscaling: Sequence[AutoscaleStatus] = ()
    ) -> list[Finding]:
        """Return what is wrong with the service, from the store, `routing_status` and `autoscale_status`."""
        ...

    @read
    async def service_statuses(self, filters: Filters) -> list[tuple[Service, ServiceStatus]]:
        """Return the services with their statuses. The filters are `service` and `stack`."""
        ...

    @read
    async def object_findings(self) -> list[Finding]:
        """Return the findings about all objects except services."""
        ...

    @read
    async def risks(self, managers: Sequence[Node], own: View | None = None) -> list[Finding]:
        """Return what the failure of each node would cost. For the arguments, see `risks_of`."""
        ...

    @read
    async def task_findings(self, ref: str) -> list[Finding]: ...

    @read
    async def list_objects[K: StoreObject](self, kind: type[K], filters: Filters) -> list[K]:
        """Return the stored objects that match, without confidential parts such as the data of secrets.

        Of secrets and configs, return only the newest versions. `list_nodes` and `list_services` add computed state.
        """
        ...

    @read
    async def get_object[K: StoreObject](self, kind: type[K], ref: str) -> K:
        """Return a stored object without its confidential parts. `get_node` and `get_service` add computed state."""
        ...

    @read
    async def read_state(self) -> State:
        """Return this manager's store, for answers that depend on several objects. It has confidential data."""
        ...

    @read
    async def check_stack_routes(
        self, specs: Sequence[ServiceSpec], removed: Sequence[str], secrets: Sequence[SecretSpec]
    ) -> None:
        """Raise the error that routes would have after a deployment, which removes the services named `removed`."""
        ...

    @read
    async def has_data(self, kind: SecretOrConfigKind, ref: str, data: bytes) -> bool:
        """Return whether the newest version of a secret or config has this data."""
        ...

    @read
    async def list_tasks(self, filters: Filters) -> list[Task]: ...

    @read
    async def changes_since(self, selectors: Sequence[Selector], since: int) -> tuple[list[Changes], int]:
        """Return the changes made at the Unix time `since` (ns) or later. The manager keeps only the latest changes.

        The second result is a version. Pass it to `watch` as `after` to receive the changes that follow.
        """
        ...

    @read
    async def complete_since(self, selectors: Sequence[Selector]) -> int:
        """Return the earliest `since` for which `changes_since` returns all changes.

        If nothing has changed after a restored snapshot, return a time in the far future.
        """
        ...

    def watch(self, selectors: Sequence[Selector], after: int | None = None) -> AsyncGenerator[Changes]:
        """Yield the changes after the store's version `after`; by default, only new changes."""
        ...
