"""The paths on the nodes that services mount."""

from aiohttp import web

from core.model import HostPath, HostPathSpec
from manager.rules.nodes import hostname_of
from manager.rules.paths import admits, users_of
from manager.state.store import View
from manager.storage.paths.advice import problem_of
from pyswarm.common import api
from pyswarm.common.http import read_body
from pyswarm.common.json_objects import omit_none
from pyswarm.daemon.http.request import control, flag, new_request_id
from pyswarm.daemon.http.response import done, list_response
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import show_meta, sorted_by_key


async def list_paths(request: web.Request) -> web.StreamResponse:
    """Return the paths that services mount, and the folders with a home that no service uses now.

    Each has its `Path`, its `Services`, and the `NodeID` and `Hostname` of its home if it has one. `Targets` maps the
    services that last wrote it to their mounts' targets. With `nodes`, each also has the `Nodes` on which its services
    may use it, and a `Problem` if they wait.
    """
    view, _ = await control(request).read_state()
    paths = sorted(view.all(HostPath), key=lambda path: path.spec.name)
    return await list_response(request, paths, lambda path: _show(view, path, flag(request, "nodes")))


async def adopt(request: web.Request) -> web.Response:
    """Make `Node` the home of `Path`. With `Create`, that node creates a folder if the path is missing."""
    cluster, fields = control(request), Fields(await read_body(request))
    spec = HostPathSpec(fields.text("Path"), node=fields.text("Node"), creates=fields.flag("Create"))
    fields.refuse_others()
    await cluster.create_object(HostPath(spec=spec), new_request_id())
    return done(204)


async def forget(request: web.Request) -> web.Response:
    """Forget the home of the path in the parameter `path`. No data is deleted."""
    await control(request).remove_object(HostPath, request.query.get("path", ""))
    return done(204)


def _show(view: View, path: HostPath, with_nodes: bool) -> api.HostPath:
    uses = users_of(view, path.spec.name)
    nodes = None
    reason = None
    if with_nodes:
        admitted = [node for node in view.nodes() if any(admits(use, node) for use in uses)]
        nodes = sorted(hostname_of(node) for node in admitted)
        problem = problem_of(view, path)
        reason = "" if problem is None else problem.reason
    return {
        **show_meta(path.id, path.meta),
        "Path": path.spec.name,
        "NodeID": path.node_id if path.is_home else "",
        "Hostname": path.hostname if path.is_home else "",
        "Services": sorted({use.service.spec.name for use in uses}),
        "Targets": sorted_by_key(path.targets),
        **omit_none(Nodes=nodes, Problem=reason),
    }
