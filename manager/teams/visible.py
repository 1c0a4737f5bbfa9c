"""The part of the store that a user who is no admin may see. A kind or a field that is not named here is hidden."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, TypeVar, cast

from core.model import (
    BackupTarget,
    BackupTargetSpec,
    Certificate,
    Cluster,
    ClusterSpec,
    Config,
    Gateway,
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
from core.model.router_settings import AcmeSettings
from core.model.secrets_and_configs import with_data
from core.settings.teams import Access, stack_of
from core.settings.volumes import BACKUP_BEFORE
from manager.queries.releases import Specs, packed, unpacked
from manager.routing.certificates.keeper import names_needed_by
from manager.state.store import STORED, View
from manager.state.store.fast_replace import changed
from manager.state.store.kinds import without_client_secret, without_private_keys
from manager.state.store.tables import Tables
from manager.teams.rights import Rights

T = TypeVar("T", bound=StoreObject)
HIDDEN = "(hidden)"


class Visible:
    """`view` is a copy of what a user with `rights` sees of `store`."""

    def __init__(self, store: View, rights: Rights) -> None:
        self._rights = rights
        self._shared = {item for team, _ in rights.teams for item in team.allow}
        services = [service for service in store.services() if rights.role_for(service.spec.name)]
        self._certificates = {ROOT}.union(*map(names_needed_by, services))
        items: list[Any] = [item for kind in STORED if kind not in (Service, Task) for item in store.all(kind)]
        items += (item for service in services for item in (service, *store.tasks_of_service(service.id)))
        tables = Tables()
        for item in filter(None, map(self.shown, items)):
            tables.put(item)
        self.view = View(tables)

    def role_for(self, item: StoreObject) -> Access:
        """Return the user's role in the team that owns the object."""
        match item:
            case Service() | Secret() | Config() | Network() | Volume() | Image():
                return self._rights.role_for(item.spec.name)
            case Task():
                return self._rights.role_for(item.service_name)
            case Release() if stack_of(item.stack) == item.stack:
                return self._rights.role_for(item.stack)
        return Access.NONE

    def shown(self, item: T) -> T | None:
        """Return the object as the user may see it, or None."""
        role = self.role_for(item)
        if isinstance(item, Task) and role:
            item = changed(item, log_driver=_log_driver(item.log_driver))  # it is the cluster's
        if role >= Access.DEPLOYER:
            return item
        return cast("T | None", _for_viewers(item) if role else self._of_no_team(item))

    def _of_no_team(self, item: StoreObject) -> StoreObject | None:
        match item:
            case Cluster():
                return _cluster(item)
            case Node():
                return self._node(item)
            case Router():
                acme = AcmeSettings(item.spec.acme.directory, accepted_directory=item.spec.acme.accepted_directory)
                return Router(item.id, item.meta, replace(item.spec, acme=acme, image="", trusted_proxies=()))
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
                return BackupTarget(item.id, item.meta, BackupTargetSpec(item.spec.name))
        return None

    def _node(self, node: Node) -> Node:
        """Return the node without its reports, which name the services and volumes of all teams."""
        description = node.description and replace(
            node.description, engine_error="", network_problems=(), daemon_errors=(), reports=()
        )
        volumes = node.volumes and NodeVolumes(
            tuple(item for item in node.volumes.volumes if self._rights.role_for(item.name)),
            tuple(item for item in node.volumes.copies if self._rights.role_for(item.name)),
            node.volumes.jobs,
        )
        return Node(node.id, node.meta, node.spec, description, node.status, node.role, node.manager, volumes=volumes)


def _cluster(cluster: Cluster) -> Cluster:
    """Return what clients need for a deployment, without keys and join tokens."""
    kept = ("name", "task_history_limit", "volume_placement", "image_cache", "encrypt_networks", "log_limit")
    spec = ClusterSpec(**{key: getattr(cluster.spec, key) for key in (*kept, "release_policy", "release_history")})
    return Cluster(
        cluster.id,
        cluster.meta,
        spec,
        RootCA(cluster.root_ca.cert),
        level=cluster.level,
        address_pools=cluster.address_pools,
        subnet_size=cluster.subnet_size,
    )


def _for_viewers(item: StoreObject) -> StoreObject:
    """Return a team's object without the values that often contain passwords."""
    match item:
        case Service():
            return changed(item, spec=_spec(item.spec), previous_spec=item.previous_spec and _spec(item.previous_spec))
        case Task():
            return changed(item, spec=_task_spec(item.spec))
        case Secret() | Config():
            return with_data(item, b"")
        case Volume():
            spec = replace(item.spec, labels=_labels(item.spec.labels))
            return changed(item, spec=spec, mount_labels=_labels(item.mount_labels))
        case Release() if item.specs:
            parts = ({name: _spec(spec) for name, spec in part.items()} for part in unpacked(item.specs))
            return changed(item, specs=packed(Specs(*parts)))
    return item


def _spec(spec: ServiceSpec) -> ServiceSpec:
    return replace(spec, labels=_labels(spec.labels), task=_task_spec(spec.task))


def _task_spec(spec: TaskSpec) -> TaskSpec:
    old, options, check = spec.container, spec.container.run_options, spec.container.health_check
    container = replace(
        old,
        env=_variables(old.env),
        command=_command(old.command),
        args=_command(old.args),
        health_check=check and replace(check, test=(*check.test[:1], *_command(check.test[1:]))),
        mounts=tuple(map(_mount, old.mounts)),
        run_options=options
        and replace(
            options, post_start=tuple(map(_hook, options.post_start)), pre_stop=tuple(map(_hook, options.pre_stop))
        ),
    )
    labels = _labels(spec.service_labels)
    return replace(spec, container=container, log_driver=_log_driver(spec.log_driver), service_labels=labels)


def _hook(hook: Hook) -> Hook:
    return replace(hook, command=_command(hook.command), env=_variables(hook.env))


def _mount(mount: Mount) -> Mount:
    if (old := mount.volume) is None:
        return mount
    options = dict.fromkeys(old.driver_options, HIDDEN)
    return replace(mount, volume=replace(old, labels=_labels(old.labels), driver_options=options))


def _log_driver(driver: LogDriver | None) -> LogDriver | None:
    return driver and LogDriver(driver.name, dict.fromkeys(driver.options, HIDDEN))


def _labels(labels: Mapping[str, str]) -> Mapping[str, str]:
    return {**labels, BACKUP_BEFORE: HIDDEN} if BACKUP_BEFORE in labels else labels


def _variables(variables: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(f"{variable.partition('=')[0]}={HIDDEN}" for variable in variables)


def _command(words: tuple[str, ...]) -> tuple[str, ...]:
    return (HIDDEN,) if words else ()
