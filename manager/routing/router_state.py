"""The router state lists the routes, the tasks (servers) that serve them, and their certificates."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from core.codec import encode
from core.model import Certificate, Config, Gateway, Node, NodeState, Release, Router, Secret, Service, Task, TaskState
from core.model.router_messages import RouteCertificate, RoutedService, RouterSettings
from core.settings.canary import share_of
from core.settings.routes import is_router
from core.settings.service import settings_of
from manager.networks.change_log import Log
from manager.routing.balancers import balancer_networks
from manager.routing.certificates.choice import certificate_for, name_for
from manager.routing.claims import RouteClaims
from manager.routing.fallbacks import as_message, fallback_servers
from manager.routing.holds import stopped_task
from manager.routing.maintenance import maintenance_of
from manager.routing.pages import valid_pages
from manager.routing.passwords import valid_passwords
from manager.routing.servers import ServiceServers
from manager.routing.settings import router_of
from manager.rules.clients import has_switched, is_switching
from manager.rules.node_addresses import data_path_of
from manager.rules.releases import services_of
from manager.rules.sidecars import main_task_of
from manager.state.store import Event, EventKind, View
from proto import dispatcher_pb2 as pb

PART = 4 << 20
"""The maximum number of bytes of services and certificates in one message, unless one of them is larger."""


@dataclass(slots=True)
class _Outdated:
    """Collects the parts of the routers' state that one log entry may have changed."""

    specs: set[str] = field(default_factory=set)
    """The ids of services whose routes and servers are all computed again."""
    services: set[str] = field(default_factory=set)
    tasks: dict[str, str] = field(default_factory=dict)
    """Maps task ids to service ids."""
    hosts: set[str] = field(default_factory=set)
    certificates: set[str] = field(default_factory=set)
    """Names of Certificate objects."""
    has_settings: bool = False


class RouterTable:
    """Versions are indexes of the Raft log, so that they also increase after a change of the leader."""

    def __init__(self, view: View, version: int) -> None:
        self.version = self._settings_at = version
        self.routers: dict[str, set[str]] = {}
        """Maps node ids to the ids of the node's unfinished router tasks."""
        self._settings = _settings_of(view)
        self._claims = RouteClaims()
        self._routed: dict[str, ServiceServers] = {}
        """The keys are the ids of the services that serve routes or are their fallback."""
        self._fallbacks: dict[str, ServiceServers] = {}
        """Has some of the keys of `_routed`."""
        self._stopped: dict[str, Task] = {}
        """For each service whose requests are held: the task for whose successor they wait."""
        self._services: Log[RoutedService] = Log()
        self._names: dict[str, str] = {}
        """Maps hosts to the names of their Certificate objects."""
        self._hosts: dict[str, set[str]] = {}
        """The inverse of `_names`."""
        self._certificate_ids: dict[str, str] = {}
        """Maps names to the ids in `_certificates`."""
        self._certificates: Log[RouteCertificate] = Log()
        self._messages: dict[int, list[pb.DispatcherMessage]] = {}
        """A cache for `messages_since`, because all routers receive the same changes."""
        objects: tuple[Service | Task, ...] = (*view.services(), *filter(is_router, view.tasks()))
        self.observe(view, [Event(EventKind.CREATE, item) for item in objects], version)

    def observe(self, view: View, events: Iterable[Event], version: int) -> list[str]:
        """Apply the events of the log entry `version`. Return the ids of the tasks that are no longer servers.

        `view` is the state after this entry. A node's first router task also gives the state a new version.
        """
        outdated = _Outdated()
        for event in events:
            self._note(view, event, outdated, version)
        if outdated.has_settings:
            self._update_settings(view, version)
        withdrawn = self._update_servers(view, outdated)
        for service_id in outdated.services:
            self._update_service(view, service_id, version)
        for host in outdated.hosts:
            outdated.certificates.update(self._update_host(host))
        for name in outdated.certificates:
            self._update_certificate(view, name, version)
        return withdrawn

    def changed_services(self, version: int) -> set[str]:
        """Return the ids of the services that a router with this version does not serve as they are now."""
        if version < self._settings_at:
            return set(self._routed)
        hosts = (host for certificate in self._certificates.since(version)[0] for host in certificate.hosts)
        changed = {service.id for service in self._services.since(version)[0]} | self._claims.services_of(hosts)
        return changed & self._routed.keys()

    def messages_since(self, version: int) -> list[pb.DispatcherMessage]:
        """Return the changes after `version`; the whole state if `version` is -1 or too old."""
        if version < max(self._services.forgotten, self._certificates.forgotten):
            version = -1
        if version not in self._messages:
            self._messages[version] = [pb.DispatcherMessage(router_change=part) for part in self._parts(version)]
        return self._messages[version]

    def _parts(self, version: int) -> Iterator[pb.RouterChange]:
        services, removed_services = self._services.since(version)
        certificates, removed_certificates = self._certificates.since(version)
        part = pb.RouterChange(
            version=self.version,
            complete=version == -1,
            settings=encode(self._settings) if version < self._settings_at else None,
            removed=() if version == -1 else (*removed_services, *removed_certificates),
        )
        size = 0
        for item in (*services, *certificates):
            message = encode(item)
            if size and size + message.ByteSize() > PART:
                part.more = True
                yield part
                part, size = pb.RouterChange(version=self.version), 0
            (part.services if isinstance(item, RoutedService) else part.certificates).append(message)
            size += message.ByteSize()
        yield part

    def _note(self, view: View, event: Event, outdated: _Outdated, version: int) -> None:
        """Add to `outdated` what the event may have changed."""
        item = event.object
        old = event.old
        is_deleted = event.kind is EventKind.DELETE
        if isinstance(item, Task):
            if is_router(item):
                self._update_router(item, is_deleted, version)
            else:
                self._note_task(view, item, outdated)
        elif isinstance(item, Service):
            if is_deleted or _changes_servers(event, item):
                services, hosts = self._claims.put(item, is_deleted)
                outdated.specs |= services
                if item.id in self._routed:
                    outdated.specs.add(item.id)
                outdated.hosts |= hosts
            elif item.id in self._routed:
                outdated.services.add(item.id)
        elif isinstance(item, Node):
            if is_deleted or (isinstance(old, Node) and _reach_of(old) != _reach_of(item)):
                outdated.tasks.update((task.id, task.service_id) for task in view.tasks_of_node(item.id))
            outdated.has_settings |= is_deleted or not isinstance(old, Node) or _has_new_address(old, item)
        elif isinstance(item, Release):
            if not isinstance(old, Release) or old.state != item.state:
                outdated.specs.update(one.id for one in services_of(view, item.stack).values() if one.is_passive)
        elif isinstance(item, Secret | Config):
            outdated.services.update(self._services_naming(item.spec.name.lower()))
        elif isinstance(item, Certificate):
            outdated.certificates.add(item.spec.name)
        elif isinstance(item, Router | Gateway):
            outdated.has_settings = True
            outdated.services.update(self._routed)  # for their maintenance

    def _note_task(self, view: View, task: Task, outdated: _Outdated) -> None:
        if task.service_id in self._routed:
            outdated.tasks[task.id] = task.service_id
        elif task.main is not None:
            main = main_task_of(view, task)
            if main.service_id in self._routed:
                outdated.tasks[main.id] = main.service_id

    def _services_naming(self, name: str) -> Iterator[str]:
        """Yield the ids of the services with a route whose password or page has this name in lower case."""
        for service_id, routed in self._routed.items():
            if any(name in (route.password.lower(), route.page.lower()) for route in routed.routes):
                yield service_id

    def _update_settings(self, view: View, version: int) -> None:
        settings = _settings_of(view)
        if settings != self._settings:
            self._settings = settings
            self._settings_at = version
            self._changed(version)

    def _update_router(self, task: Task, is_deleted: bool, version: int) -> None:
        if not is_deleted and TaskState.ASSIGNED <= task.status.state <= TaskState.RUNNING:
            if task.node_id not in self.routers:
                self._changed(version)
            self.routers.setdefault(task.node_id, set()).add(task.id)
        elif task.node_id in self.routers:
            self.routers[task.node_id].discard(task.id)
            if not self.routers[task.node_id]:
                del self.routers[task.node_id]

    def _update_servers(self, view: View, outdated: _Outdated) -> list[str]:
        """Update the routes and the servers. Return the ids of the tasks that are no longer servers or fallbacks."""
        withdrawn: set[str] = set()
        for service_id in outdated.specs:
            outdated.services.add(service_id)
            withdrawn.update(task_id for table in self._tables(service_id) for task_id in table.servers)
            self._replace_tables(view, service_id)
            if service_id in self._routed:
                outdated.tasks.update((task.id, service_id) for task in view.tasks_of_service(service_id))
        for task_id, service_id in outdated.tasks.items():
            service = view.service(service_id)
            if service is None:
                continue
            tables = self._tables(service_id)
            changed = [table for table in tables if table.update(view, service, task_id)]
            if changed or (tables and not self._routed[service_id].servers):  # then any task can change the hold
                outdated.services.add(service_id)
            if changed:
                is_used = any(task_id in table.servers for table in tables)
                (withdrawn.discard if is_used else withdrawn.add)(task_id)
        return sorted(withdrawn)

    def _tables(self, service_id: str) -> list[ServiceServers]:
        return [tables[service_id] for tables in (self._routed, self._fallbacks) if service_id in tables]

    def _replace_tables(self, view: View, service_id: str) -> None:
        """Give the service empty tables for its servers and its fallback, as far as it needs them."""
        self._routed.pop(service_id, None)
        self._fallbacks.pop(service_id, None)
        service = view.service(service_id)
        fallback = fallback_servers(view, service, self._claims) if service is not None else None
        routes = self._claims.served(service_id)
        if routes or fallback is not None:
            self._routed[service_id] = ServiceServers(routes)
        if fallback is not None:
            self._fallbacks[service_id] = fallback

    def _update_service(self, view: View, service_id: str, version: int) -> None:
        routed, service = None, view.service(service_id)
        earlier = self._stopped.pop(service_id, None)
        if service is not None and (found := self._routed.get(service_id)):
            stopped = None if found.servers else stopped_task(view, service, earlier)
            if stopped is not None:
                self._stopped[service_id] = stopped
            routed = RoutedService(
                id=service_id,
                name=service.spec.name,
                routes=found.routes_for_servers(),
                servers=tuple(found.servers[task_id] for task_id in sorted(found.servers)),
                canary_share=share_of(service),
                passwords=frozendict(valid_passwords(view, found.routes)),
                fallback=as_message(self._fallbacks.get(service_id)),
                maintenance=maintenance_of(view, service),
                ends_streams=settings_of(service.spec).updates.end_streams,
                avoids_outliers=settings_of(service.spec).avoids_outliers,
                pages=frozendict(valid_pages(view, found.routes)),
                stopped_task_id="" if stopped is None else stopped.id,
            )
        if routed != self._services.get(service_id):
            self._services.put(service_id, routed, version)
            self._changed(version)

    def _update_host(self, host: str) -> Iterator[str]:
        """Update the name of the host's certificate. Yield the old and the new name."""
        if old := self._names.pop(host, ""):
            self._hosts[old].discard(host)
            if not self._hosts[old]:
                del self._hosts[old]
            yield old
        if new := name_for(host, self._claims.tls_of(host)):
            self._names[host] = new
            self._hosts.setdefault(new, set()).add(host)
            yield new

    def _update_certificate(self, view: View, name: str, version: int) -> None:
        choices = {host: certificate_for(view, host, self._claims.tls_of(host)) for host in self._hosts.get(name, ())}
        hosts = tuple(sorted(host for host, choice in choices.items() if choice.pem))
        new = RouteCertificate(choices[hosts[0]].id, hosts, choices[hosts[0]].pem) if hosts else None
        old_id = self._certificate_ids.pop(name, "")
        if old_id and (new is None or new.id != old_id):
            self._certificates.put(old_id, None, version)
            self._changed(version)
        if new is not None:
            self._certificate_ids[name] = new.id
            if new != self._certificates.get(new.id):
                self._certificates.put(new.id, new, version)
                self._changed(version)

    def _changed(self, version: int) -> None:
        self.version = version
        self._messages.clear()


def _changes_servers(event: Event, service: Service) -> bool:
    """Return whether the event may change the service's routes, or the tasks that serve them."""
    old = event.old
    if not isinstance(old, Service):
        return True
    if old.spec_version != service.spec_version or old.is_passive != service.is_passive:
        return True
    return is_switching(old) != is_switching(service) or has_switched(event)


def _settings_of(view: View) -> RouterSettings:
    router, gateway = router_of(view), next((f"{item.spec.host}:{item.spec.port}" for item in view.all(Gateway)), "")
    spec, account = router.spec, router.acme_account
    thumbprint = account.thumbprint if account is not None else ""
    return RouterSettings(
        spec.http_port,
        spec.https_port,
        spec.tls,
        spec.trusted_proxies,
        thumbprint,
        spec.access_log,
        gateway,
        balancer_networks(view, spec),
    )


def _has_new_address(old: Node, node: Node) -> bool:
    return (old.status.addr, data_path_of(old)) != (node.status.addr, data_path_of(node))


def _reach_of(node: Node) -> tuple[bool, tuple[str, ...]]:
    """Return what decides whether the node's tasks can be servers."""
    features = node.description.network_features if node.description is not None else ()
    return node.status.state is NodeState.DOWN, features


class NodeRouter:
    """Creates the messages about the router state for one connection of a node."""

    def __init__(self, node_id: str) -> None:
        self._node_id = node_id
        self._version = -1
        """The version of the last message; -1 if the node has no state."""

    def next(self, table: RouterTable) -> list[pb.DispatcherMessage]:
        """Return the changes since the last call. After its last router task, the node gets an empty state."""
        version = self._version
        self._version = table.version if self._node_id in table.routers else -1
        if self._version == version:
            return []
        if self._version == -1:
            return [pb.DispatcherMessage(router_change=pb.RouterChange(complete=True))]
        return table.messages_since(version)
