"""The part of the store that a user who is no admin may see. A kind or a field that is not named here is hidden."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import cache, cached_property, lru_cache
from typing import cast

from core.model import (
    BackupTarget,
    BackupTargetSpec,
    Certificate,
    Cluster,
    ClusterSpec,
    Config,
    Environment,
    Gateway,
    HealthCheck,
    Hook,
    Image,
    LogDriver,
    Mount,
    Network,
    Node,
    NodeVolumes,
    Release,
    RootCA,
    Router,
    RunOptions,
    Secret,
    Service,
    ServiceSpec,
    StoreObject,
    Task,
    TaskSpec,
    Team,
    Volume,
)
from core.model.certificates import ROOT
from core.model.network import NetworkReference
from core.model.router_settings import AcmeSettings
from core.model.secrets_and_configs import with_data
from core.settings.confidential import HIDDEN, is_confidential_label
from core.settings.teams import Access, stack_of
from manager.routing.certificates.keeper import names_needed_by
from manager.rules.release_contents import Specs, packed
from manager.rules.releases import unpacked
from manager.state.store import STORED, Store, View
from manager.state.store.fast_replace import changed
from manager.state.store.kinds import without_client_secret, without_private_keys, without_values
from manager.state.store.tables import Tables
from manager.teams.rights import Rights


class Visible:
    """Filters one state of `store` for a user with `rights`."""

    def __init__(self, store: View, rights: Rights) -> None:
        self._store = store
        self._rights = rights
        self._shared = {item for team, _ in rights.teams for item in team.allow}
        self._task_specs: dict[tuple[str, int], TaskSpec] = {}

    @cached_property
    def view(self) -> View:
        """A copy, which does not change."""
        tables = Tables()
        for item in self._candidates():
            shown = self.shown(item)
            if shown is not None:
                tables.put(shown)
        return View(tables)

    def _candidates(self) -> Iterator[StoreObject]:
        """Yield all objects, except the services and tasks of others, which can be many."""
        for kind in STORED:
            if kind not in (Service, Task):
                yield from self._store.all(kind)
        yield from self._services
        role_for = cache(self._rights.role_for)
        for task in self._store.all(Task):
            if role_for(task.service_name):  # by name, because a task outlives its service while it stops
                yield task

    @cached_property
    def _services(self) -> list[Service]:
        return [service for service in self._store.services() if self._rights.role_for(service.spec.name)]

    @cached_property
    def _certificates(self) -> set[str]:
        names = {ROOT}
        for service in self._services:
            names |= names_needed_by(service)
        return names

    def role_for(self, item: StoreObject) -> Access:
        """Return the user's role in the team that owns the object."""
        match item:
            case Service() | Secret() | Config() | Network() | Volume() | Image():
                return self._rights.role_for(item.spec.name)
            case Task():
                return self._rights.role_for(item.service_name)
            case Release() | Environment() if stack_of(item.stack) == item.stack:
                return self._rights.role_for(item.stack)
        return Access.NONE

    def shown[T: StoreObject](self, item: T) -> T | None:
        """Return the object as the user may see it, or None."""
        role = self.role_for(item)
        if role is Access.NONE:
            return cast(T | None, self._of_no_team(item))
        if isinstance(item, Task):
            return cast(T, self._task(item, role))
        if role >= Access.DEPLOYER:
            return item
        return cast(T, _for_viewers(item))

    def _task(self, task: Task, role: Access) -> Task:
        """Hide the options of the cluster's log driver. Many tasks share a spec, so hide its values only once."""
        if task.log_driver:
            task = changed(task, log_driver=_log_driver(task.log_driver))
        if role >= Access.DEPLOYER:
            return task
        key = (task.service_id, task.spec_version)
        if key not in self._task_specs:
            self._task_specs[key] = _task_spec(task.spec)
        return changed(task, spec=self._task_specs[key])

    def _of_no_team(self, item: StoreObject) -> StoreObject | None:
        match item:
            case Cluster():
                return _cluster(item)
            case Node():
                return self._node(item)
            case Router():
                acme = AcmeSettings(item.spec.acme.directory, accepted_directory=item.spec.acme.accepted_directory)
                settings = replace(item.spec, acme=acme, image="", trusted_proxies=(), proxy_protocol_from=())
                return Router(item.id, item.meta, settings)
            case Gateway():
                return without_client_secret(item)
            case Team() if any(team.name == item.spec.name for team, _ in self._rights.teams):
                return item
            case Certificate() if item.spec.name in self._certificates:
                return without_private_keys(item)
            case Network() if item.spec.ingress or f"network:{item.spec.name}" in self._shared:
                return item
            case Secret() if f"secret:{item.spec.name}" in self._shared:
                return with_data(item, b"")
            case BackupTarget() if f"backup:{item.spec.name}" in self._shared:
                return BackupTarget(item.id, item.meta, BackupTargetSpec(item.spec.name, min_keep=item.spec.min_keep))
        return None

    def _node(self, node: Node) -> Node:
        """Return the node without its reports, which name the services and volumes of all teams."""
        description = node.description
        if description is not None:
            description = replace(
                description, engine_error="", network_problems=(), daemon_errors=(), reports=(), overloads=()
            )
        volumes = node.volumes
        if volumes is not None:
            own_volumes = tuple(item for item in volumes.volumes if self._rights.role_for(item.name))
            own_copies = tuple(item for item in volumes.copies if self._rights.role_for(item.name))
            own_unnamed = tuple(item for item in volumes.unnamed if self._rights.role_for(item.service_name))
            volumes = NodeVolumes(own_volumes, own_copies, volumes.jobs, unnamed=own_unnamed)
        return Node(node.id, node.meta, node.spec, description, node.status, node.role, node.manager, volumes=volumes)


class Views:
    """Lets all requests with the same rights share one `Visible` for each state of a store."""

    def __init__(self) -> None:
        self._state: tuple[Store, int] | None = None
        self._known: dict[tuple[tuple[str, Access], ...], Visible] = {}

    def of(self, store: Store, rights: Rights) -> Visible:
        state = (store, store.index)
        if self._state != state:
            self._state = state
            self._known = {}
        key = tuple((team.name, role) for team, role in rights.teams)
        if key not in self._known:
            self._known[key] = Visible(store, _with_current_teams(store, rights))
        return self._known[key]


def _with_current_teams(view: View, rights: Rights) -> Rights:
    """Return the roles in teams with the teams' present settings. A stream still has those with which it began."""
    teams = []
    for former, role in rights.teams:
        if team := view.named(Team, former.name):
            teams.append((team.spec, role))
    return Rights(teams=tuple(teams))


def _cluster(cluster: Cluster) -> Cluster:
    """Return what clients need for a deployment, without keys and join tokens."""
    spec = ClusterSpec(
        name=cluster.spec.name,
        task_history_limit=cluster.spec.task_history_limit,
        volume_placement=cluster.spec.volume_placement,
        image_cache=cluster.spec.image_cache,
        encrypt_networks=cluster.spec.encrypt_networks,
        log_limit=cluster.spec.log_limit,
        release_policy=cluster.spec.release_policy,
        release_history=cluster.spec.release_history,
    )
    return Cluster(
        cluster.id,
        cluster.meta,
        spec,
        RootCA(cluster.root_ca.cert),
        address_pools=cluster.address_pools,
        subnet_size=cluster.subnet_size,
    )


def _for_viewers(item: StoreObject) -> StoreObject:
    """Return a team's object without the values that often contain passwords."""
    match item:
        case Service():
            previous_spec = _spec(item.previous_spec) if item.previous_spec else None
            return changed(item, spec=_spec(item.spec), previous_spec=previous_spec)
        case Secret():
            return with_data(_with_hidden_labels(item), b"")
        case Config():
            return with_data(_with_hidden_labels(item), b"")
        case Network():
            return _with_hidden_labels(item)
        case Volume():
            return changed(_with_hidden_labels(item), mount_labels=_labels(item.mount_labels))
        case Environment():
            return without_values(item)
        case Release() if item.specs:
            return changed(item, specs=_packed_specs(item.specs))
    return item


def _with_hidden_labels[Labelled: (Secret, Config, Network, Volume)](item: Labelled) -> Labelled:
    return changed(item, spec=replace(item.spec, labels=_labels(item.spec.labels)))


@lru_cache(maxsize=256)
def _packed_specs(data: bytes) -> bytes:
    specs = unpacked(data)
    wanted = {name: _spec(spec) for name, spec in specs.wanted.items()}
    earlier = {name: _spec(spec) for name, spec in specs.earlier.items()}
    return packed(Specs(wanted, earlier))


def _spec(spec: ServiceSpec) -> ServiceSpec:
    return replace(spec, labels=_labels(spec.labels), task=_task_spec(spec.task))


def _task_spec(spec: TaskSpec) -> TaskSpec:
    old = spec.container
    container = replace(
        old,
        labels=_labels(old.labels),
        env=_variables(old.env),
        command=_command(old.command),
        args=_command(old.args),
        health_check=_health_check(old.health_check),
        mounts=tuple(map(_mount, old.mounts)),
        run_options=_run_options(old.run_options),
    )
    return replace(
        spec,
        container=container,
        networks=tuple(map(_network, spec.networks)),
        log_driver=_log_driver(spec.log_driver),
        service_labels=_labels(spec.service_labels),
    )


def _network(reference: NetworkReference) -> NetworkReference:
    return replace(reference, driver_options=frozendict.fromkeys(reference.driver_options, HIDDEN))


def _health_check(check: HealthCheck | None) -> HealthCheck | None:
    if check is None:
        return None
    kind = check.test[:1]  # such as CMD or NONE
    return replace(check, test=kind + _command(check.test[1:]))


def _run_options(options: RunOptions | None) -> RunOptions | None:
    if options is None:
        return None
    post_start = tuple(map(_hook, options.post_start))
    pre_stop = tuple(map(_hook, options.pre_stop))
    return replace(options, post_start=post_start, pre_stop=pre_stop)


def _hook(hook: Hook) -> Hook:
    return replace(hook, command=_command(hook.command), env=_variables(hook.env))


def _mount(mount: Mount) -> Mount:
    if (old := mount.volume) is None:
        return mount
    options = dict.fromkeys(old.driver_options, HIDDEN)
    return replace(mount, volume=replace(old, labels=_labels(old.labels), driver_options=frozendict(options)))


def _log_driver(driver: LogDriver | None) -> LogDriver | None:
    if driver is None:
        return None
    return LogDriver(driver.name, frozendict.fromkeys(driver.options, HIDDEN))


def _labels(labels: Mapping[str, str]) -> frozendict[str, str]:
    return frozendict({name: HIDDEN if is_confidential_label(name, value) else value for name, value in labels.items()})


def _variables(variables: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(f"{variable.partition('=')[0]}={HIDDEN}" for variable in variables)


def _command(words: tuple[str, ...]) -> tuple[str, ...]:
    return (HIDDEN,) if words else ()
