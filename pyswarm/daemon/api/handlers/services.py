"""Services: Docker's calls, and pyswarm's own calls to check, dry-run and rebalance services."""

from collections.abc import Sequence
from dataclasses import replace
from functools import lru_cache

from aiohttp import web

from core.errors import InvalidArgument, ServiceRefused
from core.ids import is_id
from core.model import MountType, Service, ServiceSpec
from core.settings.socket_mounts import service_notes
from manager.control import TaskCounts
from manager.control.spec_warnings import address_warnings, protocol_warnings, unlikely_values
from manager.diagnosis.placement import of_platforms
from manager.networks import ambiguous_names
from manager.networks.fixed_addresses import check_fixed_addresses
from manager.rules.stopped import start_command
from manager.scheduler.unknown_keys import warnings_on
from manager.state.store import View
from manager.storage.volumes import problems
from manager.teams import policy
from manager.transactions.engine_checks import engine_warnings
from manager.transactions.services import check_features
from manager.validation import validate_service_spec
from manager.workloads.autoscaler.checks import autoscale_warnings
from pyswarm.common import api
from pyswarm.common.headers import COMPLETE_SPEC_HEADER
from pyswarm.common.http import as_json, json_response, read_body
from pyswarm.common.json_objects import omit_zero
from pyswarm.daemon.api.author import author
from pyswarm.daemon.api.handlers.hazards import data_warnings
from pyswarm.daemon.api.host_addresses import with_host_addresses
from pyswarm.daemon.api.many_services import compute, compute_on
from pyswarm.daemon.api.own_fields import with_no_new_privileges, with_own_fields
from pyswarm.daemon.api.registry_auth import login_warnings, only_repeats_login, with_credentials
from pyswarm.daemon.api.sidecar_view import with_main_counts
from pyswarm.daemon.http.audit import log_change
from pyswarm.daemon.http.errors import rpc
from pyswarm.daemon.http.request import (
    JSON_CACHE,
    control,
    filters,
    flag,
    node_of,
    read_large_body,
    request_id_of,
    version,
)
from pyswarm.daemon.http.response import done, list_response, merge
from pyswarm.daemon.wire.endpoint import stated_host_addresses
from pyswarm.daemon.wire.explanation import show_explanation
from pyswarm.daemon.wire.privileges import omits_no_new_privileges
from pyswarm.daemon.wire.service import (
    has_dependencies,
    read_rebalance,
    read_service_spec,
    show_counts,
    show_rebalance,
    show_service,
)


async def list_services(request: web.Request) -> web.StreamResponse:
    cache, with_counts = request.app[JSON_CACHE], flag(request, "status")

    def show(listed: tuple[Service, TaskCounts]) -> bytes:
        service, counts = with_main_counts(request, listed[0]), listed[1]
        data = cache.get(service.id, service, lambda: show_service(service))
        return merge(data, _status(counts)) if with_counts else data

    return await list_response(request, await rpc(control(request).list_services(filters(request))), show)


@lru_cache(maxsize=1024)
def _status(counts: TaskCounts) -> bytes:
    """Return the field with the task counts. The result is cached because many services have equal counts."""
    return as_json({"ServiceStatus": show_counts(counts)})


async def create(request: web.Request) -> web.Response:
    cluster = control(request)
    body = await read_body(request)
    spec = with_credentials(read_service_spec(body), request)
    warnings = data_warnings(request, spec, None)
    request_id = request_id_of(request, as_json(body))
    service = await rpc(cluster.create_service(spec, request_id, author(request)))
    log_change(request, service.spec.name, "create")
    warnings += warnings_about(request, spec, None, service)
    return json_response(api.Created(ID=service.id, **omit_zero(Warnings=warnings)), status=201)


async def inspect(request: web.Request) -> web.Response:
    service = with_main_counts(request, await rpc(control(request).get_service(request.match_info["ref"])))
    defaults = flag(request, "insertDefaults")
    key = (service.id, "defaults") if defaults else service.id
    return json_response(request.app[JSON_CACHE].get(key, service, lambda: show_service(service, defaults=defaults)))


async def update(request: web.Request) -> web.Response:
    """Update or roll back a service. A rollback ignores the body, because the previous spec is stored."""
    cluster, ref = control(request), request.match_info["ref"]
    wanted = version(request, "service")
    rollback = request.query.get("rollback", "")
    if rollback not in ("", "none", "previous"):
        raise InvalidArgument(f"invalid rollback {rollback!r}: use none or previous")
    warnings: list[str] = []
    if rollback == "previous":
        service_id = ref if is_id(ref) else (await rpc(cluster.get_service(ref))).id
        service = await rpc(cluster.rollback_service(service_id, wanted, author(request)))
        log_change(request, service.spec.name, "rollback")
    else:
        body = await read_body(request)
        spec = read_service_spec(body)
        # If the service changes after this read, the leader refuses the update.
        current = _stored_at(request, ref, wanted) or await rpc(cluster.get_service(ref))
        if COMPLETE_SPEC_HEADER not in request.headers:
            spec = _with_omitted_fields(request, spec, body, current.spec)
            warnings = data_warnings(request, spec, current)
        spec = with_credentials(spec, request, current)
        if current.meta.version == wanted and only_repeats_login(spec, request, current):
            return json_response(api.Warnings(Warnings=warnings or None))
        service = await rpc(cluster.update_service(current.id, wanted, spec, author(request)))
        log_change(request, current.spec.name, "update")
        warnings += warnings_about(request, spec, current, service)
        warnings += login_warnings(request, current)
    return json_response(api.Warnings(Warnings=warnings or None))


def _stored_at(request: web.Request, service_id: str, wanted: int) -> Service | None:
    """Return the service if this manager has the version `wanted`.

    A version has the same spec on all managers, apart from the replicas of an autoscaled service. So this needs no
    read barrier, which costs a follower a round trip.
    """
    view = node_of(request).view()
    service = view.service(service_id) if view is not None else None
    return service if service is not None and service.meta.version == wanted else None


def _with_omitted_fields(request: web.Request, spec: ServiceSpec, body: object, current: ServiceSpec) -> ServiceSpec:
    """Return `spec` with the current values of the fields that Docker's clients do not know and so omit."""
    if current.depends_on and not has_dependencies(body):
        spec = replace(spec, depends_on=current.depends_on)
    if omits_no_new_privileges(body):
        spec = with_no_new_privileges(spec, current)
    spec = with_host_addresses(spec, stated_host_addresses(body), current)
    view = node_of(request).view()
    networks = (view.network(item.network_id) for item in current.task.networks) if view is not None else ()
    return with_own_fields(spec, current, {network.id: network.spec.name for network in networks if network})


def warnings_about(request: web.Request, spec: ServiceSpec, before: Service | None, after: Service) -> list[str]:
    """Return the warnings about a stored spec. There is no read barrier, whose failure would hide the success."""
    return warnings_in(node_of(request).view(), spec, before, after)


def warnings_in(view: View | None, spec: ServiceSpec, before: Service | None, after: Service) -> list[str]:
    """Return the warnings about a spec. Without a `view`, leave out those that depend on the cluster."""
    of_cluster = (
        (
            *problems.of_spec(view, spec),
            *address_warnings(view, spec),
            *ambiguous_names.of_specs(view, [spec]),
            *engine_warnings(view, [spec]),
            *(finding.message for finding in of_platforms(view, after)),
            *protocol_warnings(view, spec, before),
        )
        if view is not None
        else ()
    )
    texts = (*of_cluster, *unlikely_values(spec), *autoscale_warnings(spec, before, after))
    known = _socket_notes(before.spec) if before is not None else ()
    notes = [note for note in _socket_notes(spec) if note not in known]
    if after.is_stopped:
        notes.append(f"WARNING: {spec.name} is stopped, and gets no task until you run `{start_command(after)}`")
    return [*warnings_on(spec.task), *(f"WARNING: {text}" for text in texts), *notes]


def _socket_notes(spec: ServiceSpec) -> list[str]:
    container = spec.task.container
    sources = [mount.source for mount in container.mounts if mount.type is MountType.BIND]
    return service_notes(spec.name, container.labels, sources)


async def remove(request: web.Request) -> web.Response:
    cluster = control(request)
    service = await rpc(cluster.get_service(request.match_info["ref"]))
    await rpc(cluster.remove_service(service.id, by=author(request)))
    log_change(request, service.spec.name, "remove")
    return done()


async def rebalance(request: web.Request) -> web.Response:
    """Start a rebalance: tasks of the service move until they are spread evenly over the nodes."""
    cluster = control(request)
    max_unavailable, order = read_rebalance(await read_body(request))
    service = await rpc(cluster.rebalance_service(request.match_info["ref"], max_unavailable, order))
    assert service.rebalance is not None, "a successful call sets `rebalance`"
    return json_response(show_rebalance(service.rebalance))


async def promote(request: web.Request) -> web.Response:
    """Promote the canary of a service: its new tasks replace the old ones, without the remaining steps."""
    service = await rpc(control(request).promote_service(request.match_info["ref"], author(request)))
    log_change(request, service.spec.name, "promote")
    return done()


async def check(request: web.Request) -> web.Response:
    """Check the specs of several services without creating the services, and return `Warnings`.

    The body is a list of specs. An invalid spec gets the status 400.
    """
    cluster = control(request)
    body = await read_large_body(request)
    if not isinstance(body, list) or not body:
        raise InvalidArgument("give a list with at least one service")
    specs = await compute(len(body), lambda: _valid_specs(body))
    view, _ = await cluster.read_state()
    warnings = await compute_on(view, len(specs), lambda state: _check_in_cluster(state, specs))
    return json_response(api.Warnings(Warnings=warnings))


def _valid_specs(items: Sequence[object]) -> list[ServiceSpec]:
    specs = [read_service_spec(item) for item in items]
    for spec in specs:
        try:
            validate_service_spec(spec)
        except InvalidArgument as error:
            raise ServiceRefused(spec.name, error.message) from None
    return specs


def _check_in_cluster(view: View, specs: Sequence[ServiceSpec]) -> list[str]:
    """Raise the error for a spec that the cluster would refuse. Return the warnings."""
    for spec in specs:
        policy.check_service(view, spec)
        check_fixed_addresses(view, spec)
        check_features(view, spec, view.service_by_name(spec.name))
    unlikely = (text for spec in specs for text in unlikely_values(spec))
    protocols = (text for spec in specs for text in protocol_warnings(view, spec, view.service_by_name(spec.name)))
    skips = (finding.message for spec in specs for finding in of_platforms(view, Service(spec=spec)))
    return [*ambiguous_names.of_specs(view, specs), *engine_warnings(view, specs), *unlikely, *protocols, *skips]


async def dry_run(request: web.Request) -> web.Response:
    """Explain where the tasks of a service would run, without creating the service.

    The body is the service's spec. The response has a `Message`, and the `Planned` tasks and the `Objections` for each
    of the `Nodes`.
    """
    cluster = control(request)
    spec = read_service_spec(await read_body(request))
    return json_response(show_explanation(await rpc(cluster.dry_run_service(spec))))
