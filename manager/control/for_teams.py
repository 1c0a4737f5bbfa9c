"""The control API for a user who is no admin.

Each reference is resolved among the objects that the user sees, and only its id is passed on. So foreign objects are
not found, by name, id or prefix. The leader checks what a spec contains.

Every call is written out with all its parameters. So mypy fails if `ControlApi` gets a call or a parameter that is
missing here, and ruff fails if a parameter is not used.
"""

import hashlib
from collections.abc import AsyncGenerator, Callable, Iterable, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import replace

from core.errors import NotFound, PermissionDenied
from core.model import (
    AddedImage,
    Cluster,
    Config,
    Explanation,
    Image,
    ImageSpec,
    LogBlock,
    LogOptions,
    Network,
    Node,
    Release,
    ReleaseRequest,
    ReleaseResult,
    Secret,
    SecretOrConfigKind,
    SecretOrConfigSpec,
    SecretSpec,
    Service,
    ServiceSpec,
    StoreObject,
    Task,
    UpdateOrder,
    Volume,
    VolumeAction,
    VolumeCommand,
)
from core.model.autoscale import AutoscaleStatus
from core.model.secrets_and_configs import kind_of
from core.model.traffic import NO_REPORTS, RoutingStatus
from core.settings.label_families import quoted
from core.settings.teams import Access, owns, stack_of
from manager.control.admin_calls import AdminCalls, AdminsOnly
from manager.control.api import ControlApi, Filters, State
from manager.control.filters import services_named_by
from manager.control.kinds import CONTROLLED, select
from manager.diagnosis import Finding, ServiceStatus
from manager.diagnosis.cluster import of_objects
from manager.diagnosis.counts import TaskCounts
from manager.finding import OF_HOSTS, SubjectKind
from manager.images.catalog import find_image
from manager.state.lookup import find_newest_task, find_service
from manager.state.store import STORED, Event, Kind, Store, View, lookup
from manager.streams.watch import Changes, Selector
from manager.teams import policy
from manager.teams.rights import Rights
from manager.teams.visible import Views, Visible
from manager.transactions.cluster import read_cluster

_CREATED_BY_TEAMS = (Secret, Config, Network)
"""Only admins may call `create_object` and `remove_object` for other kinds."""
_SUBJECTS = (SubjectKind.NODE, SubjectKind.VOLUME, SubjectKind.IMAGE, SubjectKind.STACK, SubjectKind.TEAM)
_NAME_RULE = "An object's name must begin with its stack and _, as in STACK_data, and an image's with its stack and /. "
_ACTIONS = (
    VolumeAction.UPDATE,
    VolumeAction.MOVE,
    VolumeAction.CANCEL,
    VolumeAction.BACKUP,
    VolumeAction.RESTORE,
    VolumeAction.REMOVE,
)


class TeamControl(AdminCalls):
    """Implements `ControlApi` with a user's rights. The inherited calls raise PermissionDenied.

    The user sees the teams in which it has at least the role `least`. So a request for deployers cannot use the objects
    of a team in which the user is a viewer. `on_change` gets the name of each changed or refused object.
    """

    def __init__(
        self,
        control: ControlApi,
        store: Store,
        views: Views,
        user_id: str,
        rights: Rights,
        least: Access,
        on_change: Callable[[str], None],
    ) -> None:
        self._control = control
        self._store = store
        self._user_id = user_id
        self._all_rights = rights
        self._rights = rights.at_least(least)
        self._views = views
        self._on_change = on_change

    @property
    def visible(self) -> Visible:
        """Return the part of this manager's store that the user may see, without a read barrier."""
        return self._views.of(self._store, self._rights)

    def require(self, name: str) -> None:
        """Raise PermissionDenied unless the user may change the object with this name."""
        if self._rights.role_for(name) < Access.DEPLOYER:
            self._on_change(name)
            raise self._refusal(name)

    def require_restore(self, name: str, target: str) -> None:
        """Raise PermissionDenied unless the user may restore the volume with this name from the backup target."""
        self.require(name)
        policy.check_volume_command(self._store, VolumeCommand(VolumeAction.RESTORE, name, target=target))

    async def check_router_image(self) -> None:
        await self._control.check_router_image()

    async def complete_since(self, selectors: Sequence[Selector]) -> int:
        return await self._control.complete_since(selectors)

    async def read_state(self) -> State:
        _, now = await self._control.read_state()
        return State(self.visible.view, now)

    async def list_objects[K: StoreObject](self, kind: type[K], filters: Filters) -> list[K]:
        view, _ = await self.read_state()
        candidates, matches = select(view, kind, filters)
        return [_public(item) for item in filter(matches, candidates)]

    async def get_object[K: StoreObject](self, kind: type[K], ref: str) -> K:
        return _public(await self._find(lambda view: lookup(view, kind, ref)))

    async def get_cluster(self) -> Cluster:
        view, _ = await self.read_state()
        return read_cluster(view)

    async def list_nodes(self, filters: Filters) -> list[Node]:
        return self._shown(await self._control.list_nodes(filters))

    async def get_node(self, ref: str) -> Node:
        node = await self._control.get_node(ref)
        return self._shown([node])[0]

    async def list_tasks(self, filters: Filters) -> list[Task]:
        return await self.list_objects(Task, filters)

    async def list_services(self, filters: Filters) -> list[tuple[Service, TaskCounts]]:
        ids = [service.id for service in await self.list_objects(Service, filters)]
        if not ids:  # an empty filter would match all services
            return []
        found = []
        for service, counts in await self._control.list_services({"id": ids}):
            shown = self.visible.shown(service)
            if shown is not None:
                found.append((shown, counts))
        return found

    async def get_service(self, ref: str) -> Service:
        service = await self._control.get_service(await self._service_id(ref))
        return self._shown([service])[0]

    async def service_statuses(self, filters: Filters) -> list[tuple[Service, ServiceStatus]]:
        view, _ = await self.read_state()
        ids = [service.id for service in services_named_by(view, filters)]
        if not ids:  # an empty filter would match all services
            return []
        found = []
        for service, status in await self._control.service_statuses({"service": ids}):
            shown = self.visible.shown(service)
            if shown is not None:
                findings = tuple(self._own(status.findings))
                found.append((shown, replace(status, findings=findings)))
        return found

    async def service_findings(
        self, ref: str, routing: RoutingStatus = NO_REPORTS, autoscaling: Sequence[AutoscaleStatus] = ()
    ) -> list[Finding]:
        own_id = await self._service_id(ref)
        return self._own(await self._control.service_findings(own_id, routing, autoscaling))

    async def task_findings(self, ref: str) -> list[Finding]:
        task = await self._find(lambda view: find_newest_task(view, ref))
        return self._own(await self._control.task_findings(task.id))

    async def object_findings(self) -> list[Finding]:
        view, now = await self.read_state()
        found = of_objects(view, now)
        return self._own(item for item in found if item.subject and item.subject.kind in _SUBJECTS)

    async def risks(self, managers: Sequence[Node], own: View | None = None) -> list[Finding]:
        if own is not None:
            raise AdminsOnly("choose whose risks are shown")
        view, _ = await self.read_state()
        return await self._control.risks(managers, view)

    async def explain_service(self, ref: str) -> Explanation:
        return await self._control.explain_service(await self._service_id(ref))

    async def explain_task(self, ref: str) -> Explanation:
        task = await self._find(lambda view: find_newest_task(view, ref))
        return await self._control.explain_task(task.id)

    async def routing_status(self, service_ids: list[str]) -> RoutingStatus:
        ids = list(filter(self.visible.view.service, service_ids))
        return await self._control.routing_status(ids) if ids else NO_REPORTS

    async def autoscale_status(self, service_ids: list[str]) -> list[AutoscaleStatus]:
        ids = list(filter(self.visible.view.service, service_ids))
        return await self._control.autoscale_status(ids) if ids else []

    async def changes_since(self, selectors: Sequence[Selector], since: int) -> tuple[list[Changes], int]:
        found, version = await self._control.changes_since(selectors, since)
        return [changes for changes in map(self._own_changes, found) if changes.events], version

    async def watch(self, selectors: Sequence[Selector], after: int | None = None) -> AsyncGenerator[Changes]:
        async with aclosing(self._control.watch(selectors, after)) as stream:
            async for changes in stream:
                own = self._own_changes(changes)
                if own.events:
                    yield own

    async def logs(
        self, service_refs: Sequence[str], task_refs: Sequence[str], options: LogOptions
    ) -> AsyncGenerator[LogBlock]:
        view, _ = await self.read_state()
        services = [find_service(view, ref) for ref in service_refs]
        tasks = [lookup(view, Task, ref) for ref in task_refs]
        # The details of a line can have variables, by the log driver's option `env`.
        may_see = all(map(self._is_deployer, services)) and all(map(self._is_deployer, tasks))
        options = replace(options, details=options.details and may_see)
        service_ids = [service.id for service in services]
        task_ids = [task.id for task in tasks]
        async with aclosing(self._control.logs(service_ids, task_ids, options)) as batches:
            async for batch in batches:
                yield batch

    async def create_service(self, spec: ServiceSpec, request_id: bytes, by: str = "") -> Service:
        self.require(spec.name)
        return await self._control.create_service(spec, request_id, by)

    async def dry_run_service(self, spec: ServiceSpec) -> Explanation:
        self.require(spec.name)
        return await self._control.dry_run_service(spec)

    async def update_service(self, service_id: str, version: int, spec: ServiceSpec, by: str = "") -> Service:
        own_id = await self._changed_id(Service, service_id)
        self.require(spec.name)
        return await self._control.update_service(own_id, version, spec, by)

    async def rollback_service(self, service_id: str, version: int, by: str = "") -> Service:
        own_id = await self._changed_id(Service, service_id)
        return await self._control.rollback_service(own_id, version, by)

    async def promote_service(self, ref: str, by: str = "") -> Service:
        own_id = await self._changed_id(Service, ref)
        return await self._control.promote_service(own_id, by)

    async def rebalance_service(self, ref: str, max_unavailable: int, order: UpdateOrder) -> Service:
        own_id = await self._changed_id(Service, ref)
        return await self._control.rebalance_service(own_id, max_unavailable, order)

    async def remove_service(self, ref: str, by: str = "") -> None:
        own_id = await self._changed_id(Service, ref)
        await self._control.remove_service(own_id, by)

    async def check_stack_routes(
        self, specs: Sequence[ServiceSpec], removed: Sequence[str], secrets: Sequence[SecretSpec]
    ) -> None:
        for spec in specs:
            self.require(spec.name)
        for name in removed:
            self.require(name)
        for secret in secrets:
            self.require(secret.name)
        await self._control.check_stack_routes(specs, removed, secrets)

    async def submit_release(self, request: ReleaseRequest, request_id: bytes, dry_run: bool = False) -> ReleaseResult:
        self.require_stack(request.stack)
        for service in request.services:
            self.require(service.spec.name)
        for network in request.networks:
            self.require(network.name)
        for secret in request.secrets:
            self.require(secret.name)
        for config in request.configs:
            self.require(config.name)
        own_id = hashlib.sha256(self._user_id.encode() + request_id).digest()  # a client chooses `request_id`
        return await self._control.submit_release(request, own_id, dry_run)

    async def set_stopped(self, stack: str, names: list[str], is_stopped: bool, by: str) -> None:
        self.require_stack(stack)
        await self._control.set_stopped(stack, names, is_stopped, by)

    async def cancel_release(self, stack: str, by: str = "") -> Release:
        self.require_stack(stack)
        return await self._control.cancel_release(stack, by)

    async def change_environment(
        self, stack: str, values: Mapping[str, str], unset: list[str], overwrites: bool
    ) -> None:
        self.require_stack(stack)
        await self._control.change_environment(stack, values, unset, overwrites)

    async def set_maintenance(self, stack: str, enabled: bool, allow: list[str], by: str) -> None:
        self.require_stack(stack)
        await self._control.set_maintenance(stack, enabled, allow, by)

    async def create_object(self, item: StoreObject, request_id: bytes) -> str:
        if not isinstance(item, _CREATED_BY_TEAMS):
            raise AdminsOnly
        self.require(item.spec.name)
        return await self._control.create_object(item, request_id)

    async def remove_object(self, kind: Kind, ref: str) -> None:
        if not issubclass(kind, _CREATED_BY_TEAMS):
            raise AdminsOnly
        own_id = await self._changed_id(kind, ref)
        await self._control.remove_object(kind, own_id)

    async def update_secret_or_config(self, item_id: str, version: int, spec: SecretOrConfigSpec) -> None:
        own_id = await self._changed_id(kind_of(spec), item_id)
        await self._control.update_secret_or_config(own_id, version, spec)

    async def has_data(self, kind: SecretOrConfigKind, ref: str, data: bytes) -> bool:
        own_id = await self._changed_id(kind, ref)
        return await self._control.has_data(kind, own_id, data)

    async def add_secret_or_config_version(
        self,
        kind: SecretOrConfigKind,
        ref: str,
        data: bytes,
        request_id: bytes,
        keep_services: bool = False,
        by: str = "",
    ) -> str:
        own_id = await self._changed_id(kind, ref)
        return await self._control.add_secret_or_config_version(kind, own_id, data, request_id, keep_services, by)

    async def command_volume(self, command: VolumeCommand) -> None:
        if command.action not in _ACTIONS or command.node_is_off:
            raise AdminsOnly("say where a volume's data is, or that a node is off")
        await self.read_state()
        if self._store.get(Volume, command.name) is not None:  # a removed volume has only a name
            await self._changed_id(Volume, command.name)
        else:
            self.require(command.name)
        if command.new_name:
            self.require(command.new_name)
        await self._control.command_volume(command)

    async def add_image(self, spec: ImageSpec, node_id: str) -> AddedImage:
        self.require(spec.name)
        return await self._control.add_image(spec, node_id)

    async def tag_image(self, image_id: str, tag: str, labels: Mapping[str, str]) -> None:
        own_id = await self._changed_id(Image, image_id)
        await self._control.tag_image(own_id, tag, labels)

    async def remove_image(self, ref: str) -> None:
        image = await self._find(lambda view: find_image(view, ref))
        own_id = await self._changed_id(Image, image.id)
        await self._control.remove_image(own_id)

    async def _find[T: StoreObject](self, find: Callable[[View], T]) -> T:
        """Return what `find` finds. Raise PermissionDenied instead of NotFound if a lower role shows the object."""
        try:
            return find((await self.read_state()).view)
        except NotFound:
            if self._rights != self._all_rights:
                with suppress(NotFound):
                    item = find(self._views.of(self._store, self._all_rights).view)
                    raise self._refusal(STORED[type(item)].shown_name(item)) from None
            raise

    async def _service_id(self, ref: str) -> str:
        return (await self._find(lambda view: find_service(view, ref))).id

    async def _changed_id[Owned: Service | Secret | Config | Network | Volume | Image](
        self, kind: type[Owned], ref: str
    ) -> str:
        """Return the id of an object that the user may change. Those that an admin shares are only visible."""
        item = await self._find(lambda view: lookup(view, kind, ref))
        self.require(item.spec.name)
        self._on_change(item.spec.name)
        return item.id

    def require_stack(self, stack: str) -> None:
        if stack_of(stack) != stack:
            raise PermissionDenied(f"a team's stack cannot be named {quoted(stack)}: {self._choices}")
        if self._rights.role_for(stack) < Access.DEPLOYER:
            raise self._refusal(stack, rule="")

    def _refusal(self, name: str, rule: str = _NAME_RULE) -> PermissionDenied:
        for team, _ in self._all_rights.teams:
            if owns(team, stack_of(name)):
                return PermissionDenied(f"you may only view {quoted(name)}: an admin can grant deployer:{team.name}")
        return PermissionDenied(
            f"{quoted(name)} belongs to none of your teams: {self._choices}. {rule}An admin can add a stack with "
            "`pyswarm team update`"
        )

    @property
    def _choices(self) -> str:
        return "use one of the stacks " + ", ".join(stack for team, _ in self._rights.teams for stack in team.stacks)

    def _is_deployer(self, item: StoreObject) -> bool:
        return self.visible.role_for(item) >= Access.DEPLOYER

    def _shown[T: StoreObject](self, items: Iterable[T]) -> list[T]:
        return list(filter(None, map(self.visible.shown, items)))

    def _own(self, findings: Iterable[Finding]) -> list[Finding]:
        return own_findings(self._rights, findings)

    def _own_changes(self, changes: Changes) -> Changes:
        visible = self.visible
        events = []
        for kind, new, old in changes.events:
            shown = visible.shown(new)
            if shown is not None:
                shown_old = None if old is None else visible.shown(old)
                events.append(Event(kind, shown, shown_old))
        return Changes(changes.version, changes.at, tuple(events))


def own_findings(rights: Rights, findings: Iterable[Finding]) -> list[Finding]:
    """Return the findings about a user's own objects, without the names of other teams' services."""
    return [
        replace(finding, services=tuple(filter(rights.role_for, finding.services)))
        for finding in findings
        if finding.code not in OF_HOSTS
    ]


def _public[T: StoreObject](item: T) -> T:
    public = CONTROLLED[type(item)].public
    return item if public is None else public(item)
