"""What happened to a service, from the changes that this manager keeps."""

from time import time_ns

from aiohttp import web

from core.clock import SECOND
from core.errors import NotFound
from core.model import Certificate, HostPath, Network, Node, Service, Task, Volume
from manager.control.api import ControlApi
from manager.state_migrations.history import migrated_changes
from manager.streams.watch import Selector
from pyswarm.common import api
from pyswarm.common.http import json_response
from pyswarm.common.json_objects import omit_zero
from pyswarm.common.node_networks import NODE_NETWORKS, network_id
from pyswarm.daemon.api.history.entries import Entry
from pyswarm.daemon.api.history.timeline import Stored, history
from pyswarm.daemon.http.errors import rpc
from pyswarm.daemon.http.request import control, moment
from pyswarm.daemon.wire.json_types import show_time

DEFAULT_AGE = 3600 * SECOND
"""How far the history reaches back without `since`, in nanoseconds."""


async def service_history(request: web.Request) -> web.Response:
    """Return the `Events` of a service, even if it has been removed. Each has a `Time`, an `Event` and `Details`.

    `since` is in seconds since 1970; the default is an hour ago. If older events are missing, `CompleteSince` is the
    time from which the list is complete.
    """
    cluster, now = control(request), time_ns()
    since = moment(request, "since")
    since = now - DEFAULT_AGE if since is None else since
    return json_response(await _history(cluster, request.match_info["ref"], since, now))


async def _history(cluster: ControlApi, ref: str, since: int, now: int) -> api.History:
    service_id, service = await _find(cluster, ref, since)
    selectors = [
        Selector(kinds=frozenset({Service}), id=service_id),
        Selector(kinds=frozenset({Task}), service_id=service_id),
        Selector(kinds=frozenset({Node, Volume, HostPath, Certificate})),
    ]
    records, _ = await rpc(cluster.changes_since(selectors, since))
    changes = [migrated_changes(record) for record in records]
    tasks = await rpc(cluster.list_tasks({"service": [service_id]})) if service is not None else []
    names = {network.id: network.spec.name for network in await rpc(cluster.list_objects(Network, {}))}
    names |= {network_id(name): name for name in NODE_NETWORKS}
    nodes, volumes = await rpc(cluster.list_nodes({})), await rpc(cluster.list_objects(Volume, {}))
    stored = Stored(service, tasks, nodes, volumes, await rpc(cluster.list_objects(HostPath, {})), names)
    complete_since = min(await cluster.complete_since(selectors), now)
    return {
        **omit_zero(CompleteSince=complete_since > since and show_time(complete_since)),
        "Events": [_show(entry) for entry in history(service_id, changes, stored, since)],
    }


async def _find(cluster: ControlApi, ref: str, since: int) -> tuple[str, Service | None]:
    """Return the id of a service, and the service itself unless it was removed."""
    try:
        service = await cluster.get_service(ref)
    except NotFound:
        kinds = frozenset[type[Service]]({Service})
        changes, _ = await rpc(
            cluster.changes_since([Selector(kinds=kinds, name=ref), Selector(kinds=kinds, id=ref)], since)
        )
        if not changes:
            raise
        return changes[-1].events[-1].object.id, None
    return service.id, service


def _show(entry: Entry) -> api.HistoryEntry:
    return {
        "Time": show_time(entry.at),
        "LastTime": show_time(entry.last_at),
        "Event": entry.step.event,
        "Details": entry.details,
        **omit_zero(Tasks=[place.task_id for place in entry.places if place.task_id]),
    }
