"""The control API's implementation on this manager's store."""

import asyncio
import hashlib
import os
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import replace
from functools import partial
from typing import TypeVar

from core.clock import Clock
from core.docker.images import KEY_BYTES
from core.errors import InvalidArgument, NotFound, PyswarmError
from core.ids import ID_LENGTH, base36, new_id
from core.levels import LEVEL_0_4
from core.model import (
    Cluster,
    ClusterSpec,
    Explanation,
    Image,
    ImageSpec,
    LogLine,
    LogOptions,
    Network,
    NetworkSpec,
    Node,
    NodeSpec,
    Release,
    ReleaseRequest,
    ReleaseResult,
    Router,
    RouterSpec,
    Secret,
    SecretOrConfigKind,
    SecretOrConfigSpec,
    SecretSpec,
    Service,
    ServiceSpec,
    StoreObject,
    Task,
    TokenChange,
    UpdateOrder,
    Volume,
    VolumeCommand,
)
from core.model.autoscale import AutoscaleStatus
from core.model.secrets_and_configs import kind_of
from core.model.traffic import NO_REPORTS, RoutingStatus
from core.settings.labels import STACK
from core.settings.routes import route_fields
from core.settings.teams import stack_of
from manager.control import cluster as clusters
from manager.control import nodes, secrets_and_configs, services
from manager.control.api import NO_ROTATIONS, Filters, K, Rotations, State
from manager.control.explain import Scratch, dry_run, explain_service, explain_task
from manager.control.filters import services_named_by
from manager.control.kinds import CONTROLLED, select, writes_of
from manager.control.names import name_for
from manager.control.references import versions_of
from manager.control.releases import steps, submission
from manager.control.validation import (
    validate_cluster_spec,
    validate_data,
    validate_labels,
    validate_node_spec,
    validate_service_spec,
)
from manager.control.validation.checks import check_size
from manager.diagnosis import Finding, RouteCheck, ServiceStatus, of_task
from manager.diagnosis.cluster import completed
from manager.diagnosis.counts import KnownCounts, TaskCounts
from manager.diagnosis.known import KnownFindings
from manager.diagnosis.risks import risks_of
from manager.images import catalog
from manager.networks.encryption_problems import with_encryption_problems
from manager.networks.overlaps import with_overlaps
from manager.networks.port_errors import PortErrors
from manager.queries.lookup import find_newest_task, find_node, find_service
from manager.routing import router_commands
from manager.routing.canary_checks import promote_service
from manager.routing.certificates.secret_checks import check_new_version
from manager.routing.image import lacks_image
from manager.routing.image_maker import RouterImageMaker
from manager.routing.route_checks import check_stack_routes
from manager.routing.settings import router_of, router_service
from manager.state.replicator import Replicator
from manager.state.store import STORED, Kind, Store, Transaction, View, lookup
from manager.state.store.kinds import without_key
from manager.state.store.level import TooNew, level_of
from manager.state.version_skew import check_kind, too_new_error
from manager.storage import targets
from manager.storage.volumes import commands
from manager.streams.watch import Changes, Selector, Watches
from manager.teams import policy, users
from manager.teams.quota import within_quota
from proto import streams_pb2
from raft import Member

MAX_REQUEST_ID = 64
_NODES_PER_STEP = 1_000
_SERVICES_PER_STEP = 100
_STATUSES_PER_STEP = 5
_TESTS_PER_STEP = 5_000

S = TypeVar("S")
Logs = Callable[[Sequence[str], Sequence[str], LogOptions], AsyncGenerator[Sequence[LogLine], None]]
"""Yields log lines for (service ids, task ids, options)."""
Invite = Callable[[str, streams_pb2.StreamInvitation], None]
"""Sends an invitation to a node. The first argument is the node's id. Raises the errors of
`LeaderApi.invite_node`."""


class Control:
    """Implements ControlApi without calls to the leader. On a follower, methods that change objects raise NotLeader.

    `read_barrier` waits until the store has every change that was acknowledged before the call. `is_suspect` takes a
    node's id and returns whether the connection to that node is broken.
    """

    def __init__(
        self,
        store: Store,
        replicator: Replicator,
        clock: Clock,
        *,
        read_barrier: Callable[[], Awaitable[None]],
        members: Callable[[], Sequence[Member]],
        logs: Logs,
        is_suspect: Callable[[str], bool],
        invite: Invite,
        routing: Callable[[Sequence[str]], RoutingStatus] = lambda service_ids: NO_REPORTS,
        autoscaling: Callable[[Sequence[str]], list[AutoscaleStatus]] = lambda service_ids: [],
        router_images: RouterImageMaker | None = None,
    ) -> None:
        self._store = store
        self._replicator = replicator
        self._clock = clock
        self._read_barrier = read_barrier
        self._members = members
        self._logs = logs
        self._is_suspect = is_suspect
        self._invite = invite
        self._routing = routing
        self._autoscaling = autoscaling
        self._router_images = router_images
        self._counts = KnownCounts(store)
        self._findings = KnownFindings(store)
        self._port_errors = PortErrors(store)
        self._watches = Watches(store)

    def close(self) -> None:
        """End all watches."""
        self._watches.close()

    async def get_cluster(self) -> Cluster:
        await self._read_barrier()
        return clusters.without_keys(clusters.read_cluster(self._store))

    async def get_unlock_key(self) -> bytes:
        await self._read_barrier()
        return clusters.read_cluster(self._store).unlock_key

    async def update_cluster(self, version: int, spec: ClusterSpec, rotations: Rotations = NO_ROTATIONS) -> Cluster:
        validate_cluster_spec(spec)
        now = self._clock.now()
        await self._replicator.update(lambda tx: clusters.update_cluster(tx, version, spec, rotations, now))
        return clusters.without_keys(clusters.read_cluster(self._store))

    async def list_nodes(self, filters: Filters) -> list[Node]:
        stored = await self.list_objects(Node, filters)
        members = {member.node_id: member for member in self._members()}
        found: list[Node] = []
        async for part in _in_steps(stored, _NODES_PER_STEP):
            with_status = [nodes.with_manager_status(node, members.get(node.id)) for node in part]
            found += self._with_problems(with_status)
        return found

    async def get_node(self, ref: str) -> Node:
        await self._read_barrier()
        return self._with_problems([self._with_status(find_node(self._store, ref))])[0]

    def _with_problems(self, found: list[Node]) -> list[Node]:
        return with_encryption_problems(self._store, with_overlaps(found, self._store.networks()))

    async def update_node(self, node_id: str, version: int, spec: NodeSpec) -> Node:
        validate_node_spec(spec)
        await self._replicator.update(lambda tx: nodes.update_node(tx, node_id, version, spec, self._members()))
        return self._with_status(self._written(Node, node_id))

    async def remove_node(self, ref: str, force: bool) -> None:
        now = self._clock.now()
        await self._replicator.update(lambda tx: nodes.remove_node(tx, ref, force, self._members(), now))

    async def create_service(
        self, spec: ServiceSpec, request_id: bytes, by: str = "", with_stack: bool = False
    ) -> Service:
        service_id = _id_for(request_id)
        spec = _with_name(spec, service_id)
        await self._check_first_route(spec)
        now = self._clock.now()
        await self._replicator.update(
            lambda tx: services.create_service(tx, service_id, _pinned(tx, spec), now, by, with_stack)
        )
        return self._written(Service, service_id)

    async def list_services(self, filters: Filters) -> list[tuple[Service, TaskCounts]]:
        found: list[tuple[Service, TaskCounts]] = []
        async for part in _in_steps(await self.list_objects(Service, filters), _SERVICES_PER_STEP):
            found += ((self._port_errors.add_to(service), self._counts.of(service)) for service in part)
        return found

    async def get_service(self, ref: str) -> Service:
        await self._read_barrier()
        return self._port_errors.add_to(find_service(self._store, ref))

    async def update_service(
        self, service_id: str, version: int, spec: ServiceSpec, by: str = "", with_stack: bool = False
    ) -> Service:
        current = self._store.service(service_id)
        router_commands.refuse_router(current)
        validate_service_spec(spec)
        await self._check_first_route(spec, current)
        now = self._clock.now()
        await self._replicator.update(
            lambda tx: services.update_service(tx, service_id, version, _pinned(tx, spec), now, by, with_stack)
        )
        return self._written(Service, service_id)

    async def rollback_service(self, service_id: str, version: int, by: str = "", with_stack: bool = False) -> Service:
        if (current := self._store.service(service_id)) is not None and current.previous_spec is not None:
            await self._check_first_route(current.previous_spec, current)
        now = self._clock.now()
        await self._replicator.update(
            lambda tx: services.rollback_service(tx, service_id, version, now, by, with_stack)
        )
        return self._written(Service, service_id)

    async def promote_service(self, ref: str, by: str = "") -> Service:
        service_id, now = find_service(self._store, ref).id, self._clock.now()
        await self._replicator.update(lambda tx: promote_service(tx, service_id, now, by))
        return self._written(Service, service_id)

    async def rebalance_service(self, ref: str, max_unavailable: int, order: UpdateOrder) -> Service:
        service_id, now = find_service(self._store, ref).id, self._clock.now()
        await self._replicator.update(
            lambda tx: services.rebalance_service(tx, service_id, max_unavailable, order, now)
        )
        return self._written(Service, service_id)

    async def remove_service(self, ref: str, by: str = "") -> None:
        await self._replicator.update(lambda tx: services.remove_service(tx, ref, by))

    async def submit_release(self, request: ReleaseRequest, request_id: bytes, dry_run: bool = False) -> ReleaseResult:
        release_id, stack = _id_for(request_id), request.stack
        await self.check_kind(Release)
        if any(route_fields(item.spec.labels) for item in request.services):
            await self.check_router_image()

        def check(copy: Scratch) -> ReleaseResult:
            if dry_run:
                submission.assume_images(copy.tx, request, new_id)
            tried = submission.check_release(copy.tx, release_id, request, new_id, copy.now)
            submission.check_rollback_names(tried.release or Release())
            return tried

        result = await self._explain(check)
        if dry_run:
            return result
        update, now = self._replicator.update, self._clock.now
        stored = [
            await update(partial(submission.store_file, spec=spec, ids=new_id, now=now()))
            for spec in (submission.large_files(request) if self._store.get(Release, release_id) is None else ())
        ]
        result = await update(lambda tx: submission.submit_release(tx, release_id, request, new_id, now(), stored))
        with suppress(PyswarmError):  # the release is stored, so the next leader continues it
            while await update(lambda tx: steps.advance(tx, stack, new_id, self._routing, now(), may_expire=False)):
                pass
        return replace(
            result, release=result.release and (self._store.get(Release, result.release.id) or result.release)
        )

    async def cancel_release(self, stack: str, by: str = "") -> Release:
        return self._written(Release, await self._replicator.update(lambda tx: steps.cancel_release(tx, stack, by)))

    async def dry_run_service(self, spec: ServiceSpec) -> Explanation:
        service_id = new_id()
        spec = _with_name(spec, service_id)
        await self._read_barrier()
        return await self._explain(lambda scratch: dry_run(scratch, service_id, spec, new_id))

    async def check_stack_routes(
        self, specs: Sequence[ServiceSpec], removed: Sequence[str], secrets: Sequence[SecretSpec]
    ) -> None:
        await self._read_barrier()
        for spec in specs:
            policy.check_service(self._store, spec)
        if specs:
            stack = specs[0].labels.get(STACK, stack_of(specs[0].name))
            policy.check_stack(self._store, stack, (), [*removed, *(item.name for item in secrets)])
        try:
            await self._explain(
                lambda scratch: check_stack_routes(scratch.tx, specs, removed, secrets, new_id, scratch.now)
            )
        except TooNew as error:
            raise too_new_error(error, self._members(), self._store) from None

    async def explain_service(self, ref: str) -> Explanation:
        await self._read_barrier()
        service = find_service(self._store, ref)
        return await self._explain(lambda scratch: explain_service(scratch, service))

    async def explain_task(self, ref: str) -> Explanation:
        await self._read_barrier()
        task = find_newest_task(self._store, ref)
        return await self._explain(lambda scratch: explain_task(scratch, task))

    async def routing_status(self, service_ids: list[str]) -> RoutingStatus:
        await self._read_barrier()
        return self._routing(service_ids)

    async def autoscale_status(self, service_ids: list[str]) -> list[AutoscaleStatus]:
        await self._read_barrier()
        return self._autoscaling(service_ids)

    async def service_findings(
        self, ref: str, routing: RoutingStatus = NO_REPORTS, autoscaling: Sequence[AutoscaleStatus] = ()
    ) -> list[Finding]:
        await self._read_barrier()
        view, service, now = self._store, find_service(self._store, ref), self._clock.now()
        own = self._findings.status(service, now).findings
        return completed(service, own, RouteCheck(view, routing, now), autoscaling, now)

    async def service_statuses(self, filters: Filters) -> list[tuple[Service, ServiceStatus]]:
        await self._read_barrier()
        found: list[tuple[Service, ServiceStatus]] = []
        async for part in _in_steps(services_named_by(self._store, filters), _STATUSES_PER_STEP):
            stored, now = filter(None, (self._store.service(service.id) for service in part)), self._clock.now()
            found += ((service, self._findings.status(service, now)) for service in stored)
        return found

    async def object_findings(self) -> list[Finding]:
        await self._read_barrier()
        return self._findings.of_objects(self._clock.now())

    async def risks(self, managers: Sequence[Node], own: View | None = None) -> list[Finding]:
        await self._read_barrier()
        return await self._explain(lambda copy: list(risks_of(copy.tx, managers, new_id, copy.now, own)))

    async def task_findings(self, ref: str) -> list[Finding]:
        await self._read_barrier()
        return of_task(self._store, find_newest_task(self._store, ref), self._clock.now())

    async def invite_node(self, node_id: str, stream_id: str, ticket: bytes, addr: str) -> None:
        self._invite(node_id, streams_pb2.StreamInvitation(id=stream_id, ticket=ticket, addr=addr))

    async def create_secret_or_config(self, spec: SecretOrConfigSpec, request_id: bytes) -> str:
        return await self._create(kind_of(spec), spec, request_id)

    async def update_secret_or_config(self, item_id: str, version: int, spec: SecretOrConfigSpec) -> None:
        validate_labels(spec)
        await self._replicator.update(lambda tx: secrets_and_configs.update(tx, item_id, version, spec))

    async def has_data(self, kind: SecretOrConfigKind, ref: str, data: bytes) -> bool:
        await self._read_barrier()
        return versions_of(self._store, lookup(self._store, kind, ref))[-1].spec.data == data

    async def add_secret_or_config_version(
        self,
        kind: SecretOrConfigKind,
        ref: str,
        data: bytes,
        request_id: bytes,
        keep_services: bool = False,
        by: str = "",
    ) -> str:
        made_id = _id_for(request_id)
        validate_data(kind, data)

        def add(tx: Transaction) -> tuple[str, bool]:
            if kind is Secret:
                check_new_version(tx, ref, data, self._clock.now(), is_deployment=keep_services)
            return secrets_and_configs.add_version(tx, kind, ref, data, made_id, keep_services, by)

        services_left = True
        while services_left:
            version_id, services_left = await self._replicator.update(add)
        return version_id

    async def remove_secret_or_config(self, kind: SecretOrConfigKind, ref: str) -> None:
        await self._remove(kind, ref)

    async def create_network(self, spec: NetworkSpec, request_id: bytes) -> Network:
        return self._written(Network, await self._create(Network, spec, request_id))

    async def remove_network(self, ref: str) -> None:
        await self._remove(Network, ref)

    async def list_tasks(self, filters: Filters) -> list[Task]:
        return await self.list_objects(Task, filters)

    async def create_object(self, item: StoreObject, request_id: bytes) -> str:
        check_kind(type(item), self._members(), self._store)
        return await self._create(type(item), getattr(item, "spec", None), request_id)

    async def update_object(self, item: StoreObject) -> None:
        writes = writes_of(type(item))
        if (update := writes.update) is None:
            raise InvalidArgument(f"this call cannot change a {STORED[type(item)].noun}")
        writes.validate(getattr(item, "spec", None))
        await self._replicator.update(lambda tx: update(tx, item))

    async def change_tokens(self, change: TokenChange) -> None:
        now = self._clock.now()
        await self._replicator.update(lambda tx: users.change_tokens(tx, change, now))

    async def remove_object(self, kind: Kind, ref: str) -> None:
        check_kind(kind, self._members(), self._store)
        await self._remove(kind, ref)

    async def list_objects(self, kind: type[K], filters: Filters) -> list[K]:
        await self._read_barrier()
        found, matches = select(self._store, kind, filters)
        if matches is not None:
            candidates, found = found, []
            async for part in _in_steps(candidates, _TESTS_PER_STEP):
                found += filter(matches, part)
        public = CONTROLLED[kind].public
        return found if public is None else list(map(public, found))

    async def get_object(self, kind: type[K], ref: str) -> K:
        await self._read_barrier()
        found, public = lookup(self._store, kind, ref), CONTROLLED[kind].public
        return found if public is None else public(found)

    async def read_state(self) -> State:
        await self._read_barrier()
        return State(self._store, self._clock.now())

    async def command_volume(self, command: VolumeCommand) -> None:
        check_size(command)
        check_kind(Volume, self._members(), self._store)
        made_id, now = new_id(), self._clock.now()

        def apply(tx: Transaction) -> None:
            policy.check_volume_command(tx, command)
            commands.apply(tx, _by_name(tx, command), made_id, now)

        await self._replicator.update(apply)

    async def request_run(self, ref: str, is_check: bool) -> None:
        now = self._clock.now()
        if level_of(self._store) < LEVEL_0_4:
            raise too_new_error(TooNew("a run on a backup target", LEVEL_0_4), self._members(), self._store)
        await self._replicator.update(lambda tx: targets.request_run(tx, ref, is_check, now))

    async def check_kind(self, kind: Kind) -> None:
        await self._read_barrier()
        check_kind(kind, self._members(), self._store)

    async def update_router(
        self, version: int, spec: RouterSpec, restart: bool = False, renew_image: bool = False, by: str = ""
    ) -> None:
        check_size(spec)
        check_kind(Router, self._members(), self._store)
        if renew_image and spec.image:
            raise InvalidArgument(f"the router uses the image {spec.image}, not the default one: add --default-image")
        returns_to_default = not spec.image and bool(router_of(self._store).spec.image)
        if self._router_images is not None and (renew_image or returns_to_default):
            await self._router_images.check()

        def update(tx: Transaction) -> None:
            policy.check_settings(tx, spec)
            router_commands.update_router(tx, version, spec, restart, by)

        await self._replicator.update(update)
        if renew_image and self._router_images is not None:
            await self._router_images.renew()

    async def check_router_image(self) -> None:
        await self._read_barrier()
        if self._router_images is not None and router_service(self._store) is None and lacks_image(self._store):
            await self._router_images.check()

    async def add_image(self, spec: ImageSpec, node_id: str) -> str:
        check_size(spec)
        check_kind(Image, self._members(), self._store)
        made_id, key, now = new_id(), os.urandom(KEY_BYTES), self._clock.now()

        def add(tx: Transaction) -> str:
            policy.check_object(tx, spec)
            with within_quota(tx, spec.name):
                return catalog.add_image(tx, made_id, key, spec, node_id, now)

        return await self._replicator.update(add)

    async def tag_image(self, image_id: str, tag: str, labels: Mapping[str, str]) -> None:
        now = self._clock.now()

        def finish(tx: Transaction) -> None:
            if (image := tx.get(Image, image_id)) is not None:
                policy.check_object(tx, replace(image.spec, labels=labels))
            catalog.tag_image(tx, image_id, tag, labels, now)

        await self._replicator.update(finish)

    async def remove_image(self, ref: str) -> None:
        await self._replicator.update(lambda tx: catalog.remove_image(tx, ref))

    async def prune_images(self, min_age: int, kept_builds: int) -> list[Image]:
        now = self._clock.now()
        pruned = await self._replicator.update(lambda tx: catalog.prune_images(tx, now, min_age, kept_builds))
        return list(map(without_key, pruned))

    async def changes_since(self, selectors: Sequence[Selector], since: int) -> tuple[list[Changes], int]:
        await self._read_barrier()
        return self._watches.changes_since(selectors, since)

    async def complete_since(self, selectors: Sequence[Selector]) -> int:
        return self._watches.complete_since(selectors)

    def watch(self, selectors: Sequence[Selector], after: int | None = None) -> AsyncGenerator[Changes, None]:
        return self._watches.follow(selectors, after)

    async def logs(
        self, service_refs: Sequence[str], task_refs: Sequence[str], options: LogOptions
    ) -> AsyncGenerator[Sequence[LogLine], None]:
        await self._read_barrier()
        service_ids = [find_service(self._store, ref).id for ref in service_refs]
        task_ids = [lookup(self._store, Task, ref).id for ref in task_refs]
        async with aclosing(self._logs(service_ids, task_ids, options)) as batches:
            async for batch in batches:
                yield batch

    async def _explain(self, explain: Callable[[Scratch], S]) -> S:
        """Return the result of `explain` for a copy of the store. `explain` runs in a thread, because it may take
        long."""
        copy, now = self._store.copy(), self._clock.now()
        suspects = frozenset(node.id for node in self._store.nodes() if self._is_suspect(node.id))
        return await asyncio.to_thread(lambda: explain(Scratch(copy(), suspects, now)))

    async def _check_first_route(self, spec: ServiceSpec, current: Service | None = None) -> None:
        routes = route_fields(spec.labels)
        if routes and (current is None or routes != route_fields(current.spec.labels)):
            await self.check_router_image()

    def _with_status(self, node: Node) -> Node:
        return nodes.with_manager_status(node, next((one for one in self._members() if one.node_id == node.id), None))

    def _written(self, kind: type[K], item_id: str) -> K:
        """Return an object that was just written. Raises NotFound if it has been removed since."""
        item = self._store.get(kind, item_id)
        if item is None:
            raise NotFound(f"{STORED[kind].noun} {item_id} not found")
        return item

    async def _create(self, kind: Kind, spec: object, request_id: bytes) -> str:
        item_id, writes = _id_for(request_id), writes_of(kind)
        writes.validate(spec)
        await self._replicator.update(lambda tx: writes.create(tx, item_id, spec))
        return item_id

    async def _remove(self, kind: Kind, ref: str) -> None:
        writes = writes_of(kind)
        await self._replicator.update(lambda tx: writes.remove(tx, ref))


async def _in_steps(items: Sequence[S], size: int) -> AsyncGenerator[Sequence[S], None]:
    """Yield `items` in parts, so that other tasks of the event loop, such as heartbeats, can run in between."""
    for start in range(0, len(items), size):
        if start:
            await asyncio.sleep(0)
        yield items[start : start + size]


def _id_for(request_id: bytes) -> str:
    """Return the id of the object that a request creates. A repeated request gets the same id."""
    if not 0 < len(request_id) <= MAX_REQUEST_ID:
        raise InvalidArgument(f"a request id has 1 to {MAX_REQUEST_ID} bytes")
    return base36(int.from_bytes(hashlib.sha256(request_id).digest()[:16], "big"), ID_LENGTH)


def _with_name(spec: ServiceSpec, service_id: str) -> ServiceSpec:
    """Return `spec` with a generated name if it has none. Raises InvalidArgument for an invalid spec."""
    if not spec.name:
        spec = replace(spec, name=name_for(service_id))
    validate_service_spec(spec)
    return spec


def _pinned(view: View, spec: ServiceSpec) -> ServiceSpec:
    """Return `spec` with its image's digest. The policy comes first, so that no error shows whether an image exists."""
    policy.check_service(view, spec)
    return catalog.with_pinned_image(view, spec)


def _by_name(view: View, command: VolumeCommand) -> VolumeCommand:
    """Return `command` with the volume's name in place of its id."""
    volume = view.get(Volume, command.name)
    return command if volume is None else replace(command, name=volume.spec.name)
