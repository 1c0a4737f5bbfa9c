"""The control API for a user who is no admin.

Each reference is resolved among the objects that the user sees, and only its id is passed on. So foreign objects are
not found, by name, id or prefix. The leader checks what a spec contains.
"""

import hashlib
from collections.abc import AsyncGenerator, Callable, Iterable, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import replace
from typing import Any, TypeVar

from core.errors import NotFound, PermissionDenied
from core.model import (
    Cluster,
    Explanation,
    Image,
    ImageSpec,
    LogLine,
    LogOptions,
    Network,
    NetworkSpec,
    Node,
    Release,
    ReleaseRequest,
    ReleaseResult,
    SecretOrConfigKind,
    SecretOrConfigSpec,
    SecretSpec,
    Service,
    ServiceSpec,
    StoreObject,
    Task,
    Volume,
    VolumeAction,
    VolumeCommand,
)
from core.model.autoscale import AutoscaleStatus
from core.model.secrets_and_configs import kind_of
from core.model.traffic import NO_REPORTS, RoutingStatus
from core.settings.label_families import quoted
from core.settings.labels import STACK_RECORD
from core.settings.teams import Access, owns, stack_of
from manager.control.api import ControlApi, Filters, K, State
from manager.control.cluster import read_cluster
from manager.control.filters import services_named_by
from manager.control.kinds import CONTROLLED, select
from manager.diagnosis import Finding, ServiceStatus
from manager.diagnosis.cluster import of_objects
from manager.diagnosis.counts import TaskCounts
from manager.images.catalog import find_image
from manager.queries.finding import OF_HOSTS, SubjectKind
from manager.queries.lookup import find_newest_task, find_service
from manager.state.store import STORED, Event, Kind, Store, View, lookup
from manager.streams.watch import Changes, Selector
from manager.teams.rights import Rights
from manager.teams.visible import Views, Visible

T = TypeVar("T", bound=StoreObject)

_SUBJECTS = (SubjectKind.NODE, SubjectKind.VOLUME, SubjectKind.IMAGE, SubjectKind.STACK, SubjectKind.TEAM)
_NAME_RULE = "An object's name must begin with its stack and _, an image's with its stack and /. "
_ACTIONS = (
    *(VolumeAction.UPDATE, VolumeAction.MOVE, VolumeAction.CANCEL),
    *(VolumeAction.BACKUP, VolumeAction.RESTORE, VolumeAction.REMOVE),
)


class AdminsOnly(PermissionDenied):
    def __init__(self, what: str) -> None:
        super().__init__(f"only admins may {what}")


class TeamControl:
    """Has a part of `ControlApi`; all other calls raise PermissionDenied.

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

    def __getattr__(self, name: str) -> Any:
        if name in ("check_kind", "check_router_image", "complete_since"):
            return getattr(self._control, name)
        raise AdminsOnly("do this")

    @property
    def visible(self) -> Visible:
        """Return the part of this manager's store that the user may see, without a read barrier."""
        return self._views.of(self._store, self._rights)

    def require(self, *names: str) -> None:
        """Raise PermissionDenied unless the user may change the objects with these names."""
        for name in names:
            if self._rights.role_for(name) < Access.DEPLOYER:
                self._on_change(name)
                raise self._refusal(name)

    async def read_state(self) -> State:
        _, now = await self._control.read_state()
        return State(self.visible.view, now)

    async def list_objects(self, kind: type[K], filters: Filters) -> list[K]:
        candidates, matches = select((await self.read_state()).view, kind, filters)
        return list(map(_public, filter(matches, candidates)))

    async def get_object(self, kind: type[K], ref: str) -> K:
        return _public(await self._find(lambda view: lookup(view, kind, ref)))

    async def get_cluster(self) -> Cluster:
        return read_cluster((await self.read_state()).view)

    async def list_nodes(self, filters: Filters) -> list[Node]:
        return self._shown(await self._control.list_nodes(filters))

    async def get_node(self, ref: str) -> Node:
        return self._shown([await self._control.get_node(ref)])[0]

    async def list_tasks(self, filters: Filters) -> list[Task]:
        return await self.list_objects(Task, filters)

    async def list_services(self, filters: Filters) -> list[tuple[Service, TaskCounts]]:
        ids = [service.id for service in await self.list_objects(Service, filters)]
        found = await self._control.list_services({"id": ids}) if ids else []
        return [(shown, counts) for service, counts in found for shown in self._shown([service])]

    async def get_service(self, ref: str) -> Service:
        return self._shown([await self._control.get_service(await self._service_id(ref))])[0]

    async def service_statuses(self, filters: Filters) -> list[tuple[Service, ServiceStatus]]:
        ids = [service.id for service in services_named_by((await self.read_state()).view, filters)]
        return [
            (shown, replace(status, findings=tuple(self._own(status.findings))))
            for service, status in (await self._control.service_statuses({"service": ids}) if ids else ())
            for shown in self._shown([service])
        ]

    async def service_findings(self, ref: str, *reports: Any) -> list[Finding]:
        return self._own(await self._control.service_findings(await self._service_id(ref), *reports))

    async def task_findings(self, ref: str) -> list[Finding]:
        task = await self._find(lambda view: find_newest_task(view, ref))
        return self._own(await self._control.task_findings(task.id))

    async def object_findings(self) -> list[Finding]:
        found = of_objects(*await self.read_state())
        return self._own(item for item in found if item.subject and item.subject.kind in _SUBJECTS)

    async def risks(self, managers: Sequence[Node]) -> list[Finding]:
        return await self._control.risks(managers, (await self.read_state()).view)

    async def explain_service(self, ref: str) -> Explanation:
        return await self._control.explain_service(await self._service_id(ref))

    async def explain_task(self, ref: str) -> Explanation:
        return await self._control.explain_task((await self._find(lambda view: find_newest_task(view, ref))).id)

    async def routing_status(self, service_ids: list[str]) -> RoutingStatus:
        ids = list(filter(self.visible.view.service, service_ids))
        return await self._control.routing_status(ids) if ids else NO_REPORTS

    async def autoscale_status(self, service_ids: list[str]) -> list[AutoscaleStatus]:
        ids = list(filter(self.visible.view.service, service_ids))
        return await self._control.autoscale_status(ids) if ids else []

    async def changes_since(self, selectors: Sequence[Selector], since: int) -> tuple[list[Changes], int]:
        found, version = await self._control.changes_since(selectors, since)
        return [changes for changes in map(self._own_changes, found) if changes.events], version

    async def watch(self, selectors: Sequence[Selector], after: int | None = None) -> AsyncGenerator[Changes, None]:
        async with aclosing(self._control.watch(selectors, after)) as stream:
            async for changes in stream:
                if (own := self._own_changes(changes)).events:
                    yield own

    async def logs(
        self, service_refs: Sequence[str], task_refs: Sequence[str], options: LogOptions
    ) -> AsyncGenerator[Sequence[LogLine], None]:
        view, _ = await self.read_state()
        services = [find_service(view, ref) for ref in service_refs]
        tasks = [lookup(view, Task, ref) for ref in task_refs]
        # The details of a line can have variables, by the log driver's option `env`.
        may_see = all(map(self._is_deployer, services)) and all(map(self._is_deployer, tasks))
        options = replace(options, details=options.details and may_see)
        ids = [service.id for service in services], [task.id for task in tasks]
        async with aclosing(self._control.logs(*ids, options)) as batches:
            async for batch in batches:
                yield batch

    async def create_service(self, spec: ServiceSpec, *more: Any) -> Service:
        self.require(spec.name)
        return await self._control.create_service(spec, *more)

    async def dry_run_service(self, spec: ServiceSpec) -> Explanation:
        self.require(spec.name)
        return await self._control.dry_run_service(spec)

    async def update_service(self, service_id: str, version: int, spec: ServiceSpec, *more: Any) -> Service:
        own_id = await self._changed_id(Service, service_id)
        self.require(spec.name)
        return await self._control.update_service(own_id, version, spec, *more)

    async def rollback_service(self, service_id: str, *more: Any) -> Service:
        return await self._control.rollback_service(await self._changed_id(Service, service_id), *more)

    async def promote_service(self, ref: str, by: str = "") -> Service:
        return await self._control.promote_service(await self._changed_id(Service, ref), by)

    async def rebalance_service(self, ref: str, *more: Any) -> Service:
        return await self._control.rebalance_service(await self._changed_id(Service, ref), *more)

    async def remove_service(self, ref: str, by: str = "") -> None:
        await self._control.remove_service(await self._changed_id(Service, ref), by)

    async def check_stack_routes(
        self, specs: Sequence[ServiceSpec], removed: Sequence[str], secrets: Sequence[SecretSpec]
    ) -> None:
        self.require(*(spec.name for spec in specs), *removed, *(spec.name for spec in secrets))
        await self._control.check_stack_routes(specs, removed, secrets)

    async def submit_release(self, request: ReleaseRequest, request_id: bytes, dry_run: bool = False) -> ReleaseResult:
        self._require_stack(request.stack)
        for specs in ([item.spec for item in request.services], request.networks, request.secrets, request.configs):
            self.require(*(spec.name for spec in specs))
        _refuse_record(*(spec.name for spec in request.configs))
        own_id = hashlib.sha256(self._user_id.encode() + request_id).digest()  # a client chooses `request_id`
        return await self._control.submit_release(request, own_id, dry_run)

    async def cancel_release(self, stack: str, by: str = "") -> Release:
        self._require_stack(stack)
        return await self._control.cancel_release(stack, by)

    async def create_secret_or_config(self, spec: SecretOrConfigSpec, request_id: bytes) -> str:
        self.require(spec.name)
        _refuse_record(spec.name)
        return await self._control.create_secret_or_config(spec, request_id)

    async def update_secret_or_config(self, item_id: str, version: int, spec: SecretOrConfigSpec) -> None:
        await self._control.update_secret_or_config(await self._changed_id(kind_of(spec), item_id), version, spec)

    async def has_data(self, kind: SecretOrConfigKind, ref: str, data: bytes) -> bool:
        return await self._control.has_data(kind, await self._changed_id(kind, ref), data)

    async def add_secret_or_config_version(self, kind: SecretOrConfigKind, ref: str, *more: Any, **named: Any) -> str:
        _refuse_record((await self.get_object(kind, ref)).spec.name)
        return await self._control.add_secret_or_config_version(kind, await self._changed_id(kind, ref), *more, **named)

    async def remove_secret_or_config(self, kind: SecretOrConfigKind, ref: str) -> None:
        await self._control.remove_secret_or_config(kind, await self._changed_id(kind, ref))

    async def create_network(self, spec: NetworkSpec, request_id: bytes) -> Network:
        self.require(spec.name)
        return await self._control.create_network(spec, request_id)

    async def remove_network(self, ref: str) -> None:
        await self._control.remove_network(await self._changed_id(Network, ref))

    async def command_volume(self, command: VolumeCommand) -> None:
        if command.action not in _ACTIONS or command.node_is_off:
            raise AdminsOnly("say where a volume's data is, or that a node is off")
        await self.read_state()
        if self._store.get(Volume, command.name) is not None:  # a removed volume has only a name
            await self._changed_id(Volume, command.name)
        else:
            self.require(command.name)
        self.require(*filter(None, [command.new_name]))
        await self._control.command_volume(command)

    async def add_image(self, spec: ImageSpec, node_id: str) -> str:
        self.require(spec.name)
        return await self._control.add_image(spec, node_id)

    async def tag_image(self, image_id: str, tag: str, labels: Mapping[str, str]) -> None:
        await self._control.tag_image(await self._changed_id(Image, image_id), tag, labels)

    async def remove_image(self, ref: str) -> None:
        image = await self._find(lambda view: find_image(view, ref))
        await self._control.remove_image(await self._changed_id(Image, image.id))

    async def _find(self, find: Callable[[View], T]) -> T:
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

    async def _changed_id(self, kind: Kind, ref: str) -> str:
        """Return the id of an object that the user may change. Those that an admin shares are only visible."""
        item: Any = await self._find(lambda view: lookup(view, kind, ref))
        self.require(item.spec.name)
        self._on_change(item.spec.name)
        return str(item.id)

    def _require_stack(self, stack: str) -> None:
        if stack_of(stack) != stack:
            raise PermissionDenied(f"a team's stack cannot be named {quoted(stack)}: {self._choices}")
        if self._rights.role_for(stack) < Access.DEPLOYER:
            raise self._refusal(stack, rule="")

    def _refusal(self, name: str, rule: str = _NAME_RULE) -> PermissionDenied:
        if team := next((team for team, _ in self._all_rights.teams if owns(team, stack_of(name))), None):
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

    def _shown(self, items: Iterable[T]) -> list[T]:
        return list(filter(None, map(self.visible.shown, items)))

    def _own(self, findings: Iterable[Finding]) -> list[Finding]:
        return own_findings(self._rights, findings)

    def _own_changes(self, changes: Changes) -> Changes:
        shown = self.visible.shown
        events = (Event(kind, item, old and shown(old)) for kind, new, old in changes.events if (item := shown(new)))
        return Changes(changes.version, changes.at, tuple(events))


def own_findings(rights: Rights, findings: Iterable[Finding]) -> list[Finding]:
    """Return the findings about a user's own objects without what names those of others."""
    return [
        replace(finding, services=tuple(filter(rights.role_for, finding.services)))
        for finding in findings
        if finding.code not in OF_HOSTS
    ]


def _refuse_record(*names: str) -> None:
    """Refuse the config whose specs an admin's `stack rollback` would deploy, also after the team's end."""
    if any(name.lower().endswith(STACK_RECORD) for name in names):
        raise AdminsOnly(
            "deploy or roll back a stack without a release: deploy it anew, and split it if it is too large"
        )


def _public(item: T) -> T:
    public = CONTROLLED[type(item)].public
    return item if public is None else public(item)
