"""Starts a command in a container of this node."""

from contextlib import closing

from aiohttp import web

from core.errors import Unavailable
from pyswarm.common.http import parse_json
from pyswarm.daemon.http.command_client import CommandClient
from pyswarm.daemon.http.forwarding import Headers, forward_response
from pyswarm.daemon.http.request import engine_of
from pyswarm.daemon.wire.fields import Fields
from worker.engine_calls.command_stream import open_command


async def start_command(request: web.Request, path: str, headers: Headers, exec_id: str) -> web.StreamResponse:
    """Connect the client to the command. As in Docker, a command without input continues if the client disconnects."""
    engine = engine_of(request)
    body = await request.read()
    options = Fields(parse_json(body or b"{}", "the request body"))
    with closing(CommandClient(request, has_terminal=options.flag("Tty"))) as client:
        start = engine.request("POST", path, request.match_info.get("version"), headers, body)
        async with open_command(engine, start, f"/exec/{exec_id}/json") as (response, command):
            head = (response.status, response.reason or "", response.headers.items())
            if command is None:
                return await forward_response(request, *head, response.content.iter_any())
            client.begin(*head)
            try:
                await client.exchange(command, command.data())
            except Unavailable as error:
                client.show_error(f"pyswarm: {error.message}")
    return web.Response()
