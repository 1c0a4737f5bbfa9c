"""Collects the findings about the whole cluster, with what only the leader knows about routes and autoscaling."""

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import batched

from core.errors import Upgrading
from core.model import Service, Team
from core.model.autoscale import AutoscaleStatus
from core.model.traffic import NO_REPORTS, RoutingStatus
from core.settings.autoscale import LABEL
from core.settings.service import settings_of
from core.settings.teams import Access
from manager.control import ControlApi
from manager.control.api import Filters
from manager.control.for_teams import TeamControl
from manager.diagnosis import Code, Finding, RouteCheck, ServiceStatus
from manager.diagnosis.cluster import completed, of_managers
from manager.finding import SubjectKind
from manager.state.store import Store, View
from manager.teams.rights import Rights
from manager.teams.visible import Views

_SERVICES_PER_STEP = 100
_OF_NODES = (Code.HOST, Code.DAEMON)
_OF_ADMINS = (SubjectKind.CLUSTER, SubjectKind.NODE)


async def findings_of(
    cluster: ControlApi, services: Filters, whole: View | None = None
) -> tuple[list[Finding], list[Finding]]:
    """Return the findings about other objects, and those about services and their routes.

    With the filters `service` or `stack`, return only what concerns these services. `whole` is the store, if `cluster`
    shows only a part of it.
    """
    statuses = await cluster.service_statuses(services)
    names, found = {service.spec.name for service, _ in statuses}, await cluster.object_findings()
    if services:
        found = [item for item in found if not names.isdisjoint(item.services)]
    else:
        found = [*found, *of_managers(await cluster.list_nodes({"role": ["manager"]}))]
    # In the whole list, the nodes have these findings themselves.
    own = await _of_services(cluster, statuses, whole)
    return found, [item for item in own if services or item.code not in _OF_NODES]


async def findings_of_team(cluster: ControlApi, store: Store, name: str) -> list[Finding]:
    """Return the findings that a viewer of the team gets, without those about nodes and the cluster."""
    team = store.named(Team, name)
    if team is None:
        return []
    rights = Rights(teams=((team.spec, Access.VIEWER),))
    viewer = TeamControl(cluster, store, Views(), "", rights, Access.VIEWER, on_change=lambda _: None)
    of_objects, of_services = await findings_of(viewer, {}, store)
    own = [item for item in of_objects if item.subject and item.subject.kind not in _OF_ADMINS]
    return [*own, *of_services]


async def routing_of(control: ControlApi, services: Iterable[Service]) -> RoutingStatus:
    """Return the status of the services' routes. It is empty while the leader runs another version."""
    if ids := [service.id for service in services if settings_of(service.spec).routes]:
        with suppress(Upgrading):
            return await control.routing_status(ids)
    return NO_REPORTS


async def autoscaling_of(control: ControlApi, services: Iterable[Service]) -> list[AutoscaleStatus]:
    """Return the decisions about the services. There are none while the leader runs another version."""
    if ids := [service.id for service in services if LABEL in service.spec.labels]:
        with suppress(Upgrading):
            return await control.autoscale_status(ids)
    return []


async def _of_services(
    cluster: ControlApi, statuses: Sequence[tuple[Service, ServiceStatus]], whole: View | None
) -> list[Finding]:
    services, found = [service for service, _ in statuses], list[Finding]()
    routing, autoscaling = await routing_of(cluster, services), await autoscaling_of(cluster, services)
    view, now = await cluster.read_state()
    for batch in batched(statuses, _SERVICES_PER_STEP, strict=False):
        await asyncio.sleep(0)
        routes = RouteCheck(whole or view, routing, now)
        for service, status in batch:
            own = completed(service, status.findings, routes, autoscaling, now)
            found += (replace(item, services=(service.spec.name,)) for item in own)
    return found
