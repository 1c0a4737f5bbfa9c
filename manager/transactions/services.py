"""Transactions that change services."""

from collections.abc import Iterator
from dataclasses import replace

from core.errors import FailedPrecondition, InvalidArgument, NotFound, OutOfSequence
from core.host_addresses import PortHolders, with_address
from core.model import (
    Binding,
    PortConfig,
    Protocol,
    PublishMode,
    Rebalance,
    Service,
    ServiceMode,
    ServiceSpec,
    UpdateOrder,
    UpdateStatus,
)
from core.settings.labels import STACK
from core.settings.routes import is_router
from core.settings.service import with_kept_replicas
from core.settings.stops import StopReason
from manager.networks.fixed_addresses import check_fixed_addresses
from manager.networks.proxied_ports import check_proxied_ports
from manager.orchestrator.start_conditions import with_wait
from manager.orchestrator.update_details import requested_rollback
from manager.orchestrator.update_status import HALTED, is_unfinished, state_of
from manager.routing.ports import own_ports, ports_of
from manager.routing.route_checks import SpecChange, check_routes, with_route_ports
from manager.routing.router_commands import refuse_router, refuse_router_name
from manager.rules.closed_ports import check_not_only_opening, with_closed_ports
from manager.rules.handover import may_share_ports, with_port_numbers_of
from manager.rules.logins import login_of
from manager.rules.sidecars import changes_group, is_sidecar
from manager.rules.stopped import start_command
from manager.rules.update_order import starts_first
from manager.state.lookup import find_service
from manager.state.store import Transaction, View
from manager.stops.gate import stop
from manager.storage.paths.commands import check_limit
from manager.teams import policy
from manager.teams.quota import within_quota
from manager.transactions.canary_checks import check_canary
from manager.transactions.engine_checks import check_engine_needs
from manager.transactions.logins import changes_no_setting, has_new_login, store_login
from manager.transactions.networks import with_network_ids
from manager.transactions.references import check_references, check_references_for_rollback
from manager.transactions.ssh_ports import check_ssh_ports
from manager.transactions.superseding import note_change, note_removal
from manager.transactions.trials import stop_new_tasks, store_update
from manager.workloads.autoscaler.checks import check_autoscale
from manager.workloads.job_checks import check_cron, created_job, updated_job
from manager.workloads.quorum_checks import check_quorum
from manager.workloads.sidecar_checks import check_group, check_sidecar


def create_service(tx: Transaction, service_id: str, spec: ServiceSpec, now: int, by: str = "") -> None:
    """Create a service.

    `service_id` is derived from the request's id. If the service exists, the request was repeated, and nothing changes.

    Raise AlreadyExists for a name in use, InvalidArgument for a port in use, and NotFound for an unknown network.
    """
    existing = tx.service(service_id)
    if existing is not None:
        if existing.spec.name != spec.name:
            raise InvalidArgument(
                f"this request id was already used to create service {existing.spec.name}: use a new id"
            )
        return
    with within_quota(tx, spec.name):
        add_service(tx, service_id, spec, now, by, with_stack=False)
        note_change(tx, None, tx.service(service_id), by)


def add_service(tx: Transaction, service_id: str, spec: ServiceSpec, now: int, by: str, with_stack: bool) -> None:
    """Do the work of `create_service`. Releases call this function, because they do not supersede themselves."""
    refuse_router_name(spec.name)
    policy.check_change(tx, spec)
    spec = with_kept_replicas(with_route_ports(with_network_ids(tx, spec)), None)
    _check_ports(tx, service_id, spec)
    check_ssh_ports(tx, spec, None)
    check_fixed_addresses(tx, spec)
    check_proxied_ports(spec)
    check_references(tx, spec)
    check_limit(tx, spec)
    check_features(tx, spec, None)
    service = with_wait(tx, Service(service_id, spec=_with_labels_for_tasks(spec), changed_by=by))
    tx.create(created_job(service, now) if spec.mode.is_job else service)
    check_routes(tx, [SpecChange(spec)], now, with_stack)


def update_service(tx: Transaction, service_id: str, version: int, spec: ServiceSpec, now: int, by: str = "") -> None:
    """Replace the service's spec. The service's `meta.version` increases even if the spec is the same.

    For jobs, see `updated_job`. For other services, an update with the same spec resumes a paused update.
    An autoscaled service keeps its number of replicas. If only the registry login is new, nothing else changes.

    Raise NotFound for an unknown service or network, and OutOfSequence for an outdated `version`. Raise InvalidArgument
    if `spec` changes the name or the mode, or contains a port in use, an unknown secret or an unknown config.
    """
    service = _at_version(tx, service_id, version)
    if has_new_login(tx, spec, service) and changes_no_setting(_as_stored(tx, spec, service), service):
        store_login(tx, service, login_of(spec), by)
        return
    with within_quota(tx, service.spec.name):
        store_spec(tx, service, spec, now, by, with_stack=False)
        note_change(tx, service, tx.service(service_id), by)


def store_spec(tx: Transaction, service: Service, spec: ServiceSpec, now: int, by: str, with_stack: bool) -> None:
    """Do the work of `update_service`."""
    _check_identity(service, spec)
    policy.check_change(tx, spec)
    spec = _as_stored(tx, spec, service)
    _check_ports(tx, service.id, spec)
    check_ssh_ports(tx, spec, service.spec)
    check_fixed_addresses(tx, spec)
    check_proxied_ports(spec, service)
    check_references(tx, spec)
    check_limit(tx, spec)
    check_features(tx, spec, service)
    service = _for_group_of(tx, service, spec)
    if spec.mode.is_job:
        tx.update(updated_job(tx, service, with_spec(service, _with_labels_for_tasks(spec), None, by), now))
    elif spec != service.spec:
        store_update(tx, service, with_spec(service, _with_labels_for_tasks(spec), None, by))
    elif state_of(service) in HALTED or service.halted:
        tx.update(replace(service, spec_version=service.spec_version + 1, update_status=None, halted=False))
    else:
        tx.update(service)
    check_routes(tx, [SpecChange(spec, service.spec)], now, with_stack)


def rollback_service(tx: Transaction, service_id: str, version: int, now: int, by: str = "") -> None:
    """Restore the service's previous spec.

    Raise NotFound for an unknown service or network, and OutOfSequence for an outdated `version`. Raise
    FailedPrecondition if the service has no previous spec, or if that would only open a database. Raise
    InvalidArgument if the previous spec contains a port or route in use, an unknown secret or an unknown config.
    """
    service = _at_version(tx, service_id, version)
    if service.previous_spec is None:
        raise FailedPrecondition(f"service {service_id} does not have a previous spec")
    check_not_only_opening([(service.previous_spec, service.spec)])
    previous = with_closed_ports(service.previous_spec, service.spec)
    with within_quota(tx, service.spec.name):
        restore_spec(tx, service, previous, now, by, with_stack=False)
        note_change(tx, service, tx.service(service_id), by)


def restore_spec(tx: Transaction, service: Service, previous: ServiceSpec, now: int, by: str, with_stack: bool) -> None:
    """Return to a spec that has run before, with the settings for rollbacks and without a canary."""
    _check_identity(service, previous)
    policy.check_change(tx, previous)
    previous = _with_labels_for_tasks(previous)
    with_network_ids(tx, previous)  # raises NotFound if a network has been removed
    _check_ports(tx, service.id, previous)
    check_fixed_addresses(tx, previous)
    check_references_for_rollback(tx, previous)
    check_group(tx, previous)
    check_quorum(tx, previous, service)
    service = _for_group_of(tx, service, previous)
    if service.spec.mode.is_job:
        check_cron(tx, previous, service)
        tx.update(updated_job(tx, service, with_spec(service, previous, None, by), now, is_rollback=True))
        return
    status = requested_rollback(now)
    stop_new_tasks(tx, service)
    spec = with_kept_replicas(previous, service.spec)
    tx.update(replace(with_spec(service, spec, status, by), trial=None))
    check_routes(tx, [SpecChange(previous, service.spec)], now, with_stack)


def rebalance_service(tx: Transaction, ref: str, max_unavailable: int, order: UpdateOrder, now: int) -> None:
    """Request a rebalance, which spreads the service's tasks evenly over the nodes.

    The new request replaces an earlier request.

    Raise NotFound for an unknown service, or FailedPrecondition while an update is unfinished. Raise InvalidArgument
    if the service is not replicated or `max_unavailable` is below 1.
    """
    service = find_service(tx, ref)
    if max_unavailable < 1:
        raise InvalidArgument("max-unavailable must be at least 1: it is the number of tasks to move at a time")
    if service.spec.mode is not ServiceMode.REPLICATED:
        raise InvalidArgument(f"cannot rebalance {service.spec.name}: it is not a replicated service")
    if is_sidecar(service):
        raise InvalidArgument(f"cannot rebalance {service.spec.name}: it is a sidecar, so rebalance its main service")
    if service.is_stopped:
        raise FailedPrecondition(f"service {service.spec.name} is stopped: first run `{start_command(service)}`")
    if is_unfinished(service):
        paused = ", and the update is paused" if state_of(service) in HALTED else ""
        raise FailedPrecondition(f"service {service.spec.name} is being updated{paused}: rebalance it after the update")
    if is_router(service.spec.task) or starts_first(tx, service):
        order = UpdateOrder.START_FIRST
    tx.update(replace(service, rebalance=Rebalance(max_unavailable, order, started_at=now, progress_at=now)))


def remove_service(tx: Transaction, ref: str, by: str = "") -> None:
    """Remove the service. The orchestrators remove its tasks."""
    service = find_service(tx, ref)
    refuse_router(service)
    delete_service(tx, service, by)
    note_change(tx, service, None, by)


def delete_service(tx: Transaction, service: Service, by: str) -> None:
    tx.update(replace(service, changed_by=by))  # the Raft log entry of the deletion contains `changed_by`
    tx.delete(Service, service.id)
    note_removal(tx, service)


def check_features(view: View, spec: ServiceSpec, current: Service | None) -> None:
    """Raise an error if `spec` asks for a feature that cannot work. `current` is None for a new service."""
    check_autoscale(view, spec, current)
    check_canary(view, spec, current)
    check_cron(view, spec, current)
    check_engine_needs(view, spec, current)
    check_quorum(view, spec, current)
    check_sidecar(view, spec)


def _at_version(tx: Transaction, service_id: str, version: int) -> Service:
    service = tx.service(service_id)
    if service is None:
        raise NotFound(f"service {service_id} not found")
    refuse_router(service)
    if service.meta.version != version:
        raise OutOfSequence
    return service


def _as_stored(view: View, spec: ServiceSpec, service: Service) -> ServiceSpec:
    """Return `spec` with the ids of its networks, and with the values that an update keeps."""
    return with_kept_replicas(with_route_ports(with_network_ids(view, spec), service.spec), service.spec)


def _check_identity(service: Service, spec: ServiceSpec) -> None:
    if spec.name != service.spec.name:
        raise InvalidArgument("renaming services is not supported: create a new service, then remove this one")
    if service.is_stopped and spec.labels.get(STACK) != service.spec.labels.get(STACK):
        raise InvalidArgument(f"a stopped service cannot leave its stack: first run `{start_command(service)}`")
    if spec.mode is not service.spec.mode:
        raise InvalidArgument("service mode change is not allowed: create a new service, then remove this one")


def _for_group_of(tx: Transaction, service: Service, spec: ServiceSpec) -> Service:
    """Remove the service's tasks if `spec` changes its group, because a task cannot do that. Return the service."""
    if not changes_group(service.spec, spec):
        return service
    for task in list(tx.tasks_of_service(service.id)):
        stop(tx, task, StopReason.REGROUPED, removes=True)
    return replace(service, rebalance=None, is_stopped=False)


def with_spec(service: Service, spec: ServiceSpec, status: UpdateStatus | None, by: str) -> Service:
    return replace(
        service,
        spec=spec,
        spec_version=service.spec_version + 1,
        previous_spec=service.spec,
        update_status=status,
        changed_by=by,
        halted=False,
    )


def _with_labels_for_tasks(spec: ServiceSpec) -> ServiceSpec:
    """Return `spec` with the service's labels in the task's spec, where templates can use them."""
    return replace(spec, task=replace(spec.task, service_labels=spec.labels))


def _check_ports(view: View, service_id: str, spec: ServiceSpec) -> None:
    """Raise InvalidArgument for a published port that is in use."""
    wanted = _published(spec)
    for number in own_ports(view) if ports_of(spec) else ():
        if not wanted.is_free(Binding(Protocol.TCP, number)):
            raise InvalidArgument(f"port '{number}' is used by pyswarm itself: publish another port")
    for other, held in port_holders(view, spec, service_id):
        kind = "an ingress port" if held.publish_mode is PublishMode.INGRESS else "a host-published port"
        raise InvalidArgument(
            f"port '{with_address(held.host_ip, held.published_port)}' is already in use by service "
            f"'{other.spec.name}' ({other.id}) as {kind}"
        )


def port_holders(view: View, spec: ServiceSpec, service_id: str = "") -> Iterator[tuple[Service, PortConfig]]:
    """Yield the other services that have a published port of `spec`, each with this port.

    Several services may publish the same port in host mode: the scheduler places their tasks on different nodes. The
    services of a rename do not count, because the release hands their ports over.
    """
    wanted = _published(spec)
    for other in with_port_numbers_of(view, spec):
        is_same = other.id == service_id if service_id else other.spec.name == spec.name
        if not is_same and not is_router(other.spec.task):  # `check_routes` explains the router's ports
            for held in _ports_of(other):
                is_taken = any(PublishMode.INGRESS in (mode, held.publish_mode) for mode in wanted.of(held.binding))
                if is_taken and not may_share_ports(view, other, spec):
                    yield other, held


def _published(spec: ServiceSpec) -> PortHolders[PublishMode]:
    found = PortHolders[PublishMode]()
    for port in ports_of(spec):
        if port.published_port:
            found.add(port.binding, port.publish_mode)
    return found


def _ports_of(service: Service) -> Iterator[PortConfig]:
    if service.spec.endpoint is not None:
        yield from service.spec.endpoint.ports
    yield from service.endpoint.ports
