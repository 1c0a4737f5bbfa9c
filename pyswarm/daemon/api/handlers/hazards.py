"""What a change would do to data."""

from aiohttp import web

from core.model import Service, ServiceSpec
from core.settings.hazards import HazardCode
from manager.hazards.judge import hazards_of
from manager.hazards.proposal import Proposal
from pyswarm.common.http import json_response
from pyswarm.daemon.api.many_services import compute_on
from pyswarm.daemon.http.errors import rpc
from pyswarm.daemon.http.request import control, node_of, read_large_body
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.hazards import read_proposal, show_hazard, valid_specs

_IN_RESPONSES = (HazardCode.SECOND_WRITER, HazardCode.HIDDEN, HazardCode.SPLIT, HazardCode.DELETED)


async def judge(request: web.Request) -> web.Response:
    """Return the [hazards](data-checks.md) of a change, without making it.

    The body can have the new specs of `Services`, the names of `Removed`, `Restarted`, `Stopped`, `Rebalanced`
    and `Promoted` services, a `CancelledStack`, an `UpdatedNode` with its `NodeSpec`, a `RemovedNode`, and `Volumes`,
    each with `Name`, `Action` and `Body`. Each hazard has a `Code` and a `Message`. If it has a `Refusal`, the client
    should not make the change. A message about several services comes once for each `Service`.
    The volumes in `LeftData` may be replaced by empty ones. With `Rollback`, the specs are earlier ones.
    """
    cluster = control(request)
    body = await read_large_body(request)
    view, _ = await rpc(cluster.read_state())
    count = sum(len(Fields(body).items(key)) for key in ("Services", "Removed", "Stopped"))
    hazards = await compute_on(view, count, lambda state: list(hazards_of(state, read_proposal(state, body))))
    return json_response([show_hazard(hazard) for hazard in hazards])


def data_warnings(request: web.Request, spec: ServiceSpec, current: Service | None) -> list[str]:
    """Return the warnings for a client that does not ask first, such as Docker's. Call this before the change."""
    view = node_of(request).view()
    has_mounts = spec.task.container.mounts or (current and current.spec.task.container.mounts)
    if view is None or not has_mounts:
        return []
    hazards = hazards_of(view, Proposal(specs=valid_specs([spec])))
    return [f"WARNING: {hazard.message}" for hazard in hazards if hazard.code in _IN_RESPONSES]
