"""Handlers for users who are no admins, in place of those that pass requests on to the engine.

The engine gets only requests that are built anew here, so it cannot read one differently than the checks do.
"""

from dataclasses import replace
from urllib.parse import urlencode

from aiohttp import web

from core.docker.images import PROJECT_PATH, is_image_name
from core.errors import InvalidArgument, NotFound, PermissionDenied
from core.model import Image, Network, Task
from core.settings.teams import Access
from manager.control.for_teams import TeamControl
from manager.teams.policy import check_image
from pyswarm.common.http import as_json, json_response, parse_json, read_body
from pyswarm.daemon.api.handlers import environments, images, networks, services, teams
from pyswarm.daemon.http.audit import note
from pyswarm.daemon.http.caller import CALLER, WHOLE_VIEW
from pyswarm.daemon.http.errors import rpc
from pyswarm.daemon.http.request import control, new_request_id, read_large_body
from pyswarm.daemon.http.response import done
from pyswarm.daemon.node_api import NodeApi
from pyswarm.daemon.proxy.handlers import image_in_registry
from pyswarm.daemon.remote.commands import COMMANDS
from pyswarm.daemon.remote.forwarding import forward
from pyswarm.daemon.remote.target import Remote
from pyswarm.daemon.task_lookup import find_task, hostname
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.networks import read_network_spec
from pyswarm.daemon.wire.router import show_router
from worker.engine_calls.allowed import Call
from worker.engine_calls.local_engine import LocalEngine

WHOLE_ENGINE: web.AppKey[LocalEngine] = web.AppKey("whole_engine")
WHOLE_NODE: web.AppKey[NodeApi] = web.AppKey("whole_node")
TEAM_CONTROL: web.RequestKey[TeamControl] = web.RequestKey("team_control")
_PARAMETERS = (
    "stream",
    "stdin",
    "stdout",
    "stderr",
    "logs",
    "detachKeys",
    "follow",
    "since",
    "until",
    "timestamps",
    "tail",
    "details",
    "one-shot",
    "h",
    "w",
    "condition",
    "signal",
    "size",
)
"""The query parameters that reach the engine. `ps_args` does not, because root would run `ps` with them on the node."""
_FIELDS = {
    "exec": (
        "AttachStdin",
        "AttachStdout",
        "AttachStderr",
        "Tty",
        "ConsoleSize",
        "DetachKeys",
        "Cmd",
        "Env",
        "User",
        "WorkingDir",
    ),
    "start": ("Detach", "Tty", "ConsoleSize"),
}


async def call_container(request: web.Request) -> web.StreamResponse:
    """Make a call about the container of one of the user's tasks."""
    ref = request.match_info["ref"]
    view, _ = await control(request).read_state()
    task = find_task(view, ref)
    if task is None:
        other = find_task(request[WHOLE_VIEW], ref)
        if other is not None and request[CALLER].rights.role_for(other.service_name):
            await control(request).get_object(Task, other.id)  # raises the refusal for a viewer
        raise NotFound(f"No such container: {ref}")
    remote = await _remote(request, task, is_exec=False)
    if remote.call.action == "json":
        return await _inspect(remote)
    return await forward(remote)


async def _inspect(remote: Remote) -> web.Response:
    """Return the engine's description without the log driver's options, which may be the cluster's or the engine's."""
    async with remote.open() as stream:
        status = (await stream.receive()).response.status
        parts = [data async for data in stream.data()]
    found = parse_json(b"".join(parts), "the engine's response")
    assert isinstance(found, dict), "descriptions and errors are JSON objects"
    log = found.get("HostConfig", {}).get("LogConfig")
    if log:
        log["Config"] = {}
    return json_response(found, status)


async def call_command(request: web.Request) -> web.StreamResponse:
    """Make a call about a command that the same user has created."""
    command = request.app[COMMANDS].get(request.match_info["ref"])
    if command is None or command.user_id != request[CALLER].user_id:
        raise NotFound("No such exec instance")
    remote = await _remote(request, command.task, is_exec=True)
    return await forward(replace(remote, command=command))


async def _remote(request: web.Request, task: Task, is_exec: bool) -> Remote:
    """Return the call to the task's engine, with only the allowed parameters and fields."""
    action = request.path.rpartition("/")[2]
    body = await _checked_body(request, action)
    query = urlencode([(key, value) for key, value in request.query.items() if key in _PARAMETERS])
    call = Call(request.method, request.match_info["ref"], action, query, is_exec)
    return Remote(request, call, task, hostname(request[WHOLE_VIEW], task.node_id), checked_body=body)


async def _checked_body(request: web.Request, action: str) -> bytes:
    if action not in _FIELDS:
        return b""
    given = parse_json(await request.read() or b"{}", "the request body")
    if Fields(given).flag("Privileged"):
        raise PermissionDenied("only admins may run a privileged command: leave out --privileged")
    assert isinstance(given, dict), "`Fields` refuses other values"
    return as_json({key: value for key, value in given.items() if key in _FIELDS[action]})


async def look_up_image(request: web.Request) -> web.StreamResponse:
    """Return a registry's description of an image, if a team may use that registry."""
    name = request.match_info["ref"]
    if not is_image_name(name) or name.startswith("."):  # `..` would change the path
        raise InvalidArgument("invalid reference format")
    check_image(request[WHOLE_VIEW], name)
    headers = [(key, value) for key, value in request.headers.items() if key.lower() == "x-registry-auth"]
    return await image_in_registry(request, request.app[WHOLE_ENGINE], f"/distribution/{name}/json", headers)


async def create_image(request: web.Request) -> web.Response:
    """Store an image of one of the user's own stacks. It may be the copy of one that the user may only view."""
    fields = Fields(await read_body(request))
    digest, rights = fields.text("Manifest"), request[CALLER].rights
    for image in request[WHOLE_VIEW].find(Image, "blob", digest):
        is_viewed = image.spec.digest == digest and rights.role_for(image.spec.name) is Access.VIEWER
        if is_viewed and PROJECT_PATH not in image.spec.labels:  # a project's files may have passwords
            request[TEAM_CONTROL].require(fields.text("Name"))
            return await images.create_on(request, request.app[WHOLE_NODE])
    return await images.create(request)


async def check_services(request: web.Request) -> web.Response:
    """Check specs of the user's own services."""
    body = await read_large_body(request)
    specs = body if isinstance(body, list) else []
    names = [Fields(spec).text("Name") for spec in specs]
    note(request, ",".join(names))
    for name in names:
        request[TEAM_CONTROL].require(name)
    return await services.check(request)


async def check_network(request: web.Request) -> web.Response:
    """Check the spec of one of the user's own networks."""
    name = Fields(await read_body(request)).text("Name")
    request[TEAM_CONTROL].require(name)
    return await networks.check(request)


async def review_stack(request: web.Request) -> web.Response:
    """Compare one of the user's own stacks with its team's settings."""
    request[TEAM_CONTROL].require(request.match_info["stack"])
    return await teams.review(request)


async def inspect_environment(request: web.Request) -> web.Response:
    """Return the variables of one of the user's own stacks."""
    request[TEAM_CONTROL].require_stack(request.match_info["stack"])
    return await environments.inspect(request)


async def inspect_network(request: web.Request) -> web.StreamResponse:
    """Return a network that services can use."""
    return await networks.inspect(request.clone(rel_url=request.rel_url.update_query(scope="swarm")))


async def create_network(request: web.Request) -> web.Response:
    """Create a network of the cluster."""
    body = await read_body(request)
    if Fields(body).text("Driver") != "overlay":
        raise PermissionDenied("only admins may create a node's own networks: use the driver overlay")
    network_id = await rpc(control(request).create_object(Network(spec=read_network_spec(body)), new_request_id()))
    return json_response({"Id": network_id, "Warning": ""}, status=201)


async def remove_network(request: web.Request) -> web.Response:
    """Remove a network of the cluster."""
    await rpc(control(request).remove_object(Network, request.match_info["ref"]))
    return done(204)


async def inspect_router(request: web.Request) -> web.Response:
    """Return the router's ports, and whether it can run."""
    view, _ = await control(request).read_state()
    own = show_router(view)
    whole = show_router(request[WHOLE_VIEW])
    problem = whole["Problem"] and "the router cannot run: tell an admin"
    return json_response({**own, "ServiceID": whole["ServiceID"], "Replicas": whole["Replicas"], "Problem": problem})


async def keep_root(request: web.Request) -> web.Response:
    """Do nothing, because a cluster with a gateway has the certificate `@root`."""
    return done(204)
