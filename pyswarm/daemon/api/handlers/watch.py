"""A stream with the state of all tasks, for programs that show the cluster. Docker's API does not have it."""

import asyncio
from contextlib import aclosing
from itertools import batched

from aiohttp import web

from core.errors import PyswarmError
from core.logs import logger
from core.model import Task
from manager.state.store import EventKind
from manager.streams.watch import NEVER, Changes, Selector
from pyswarm.common import api
from pyswarm.common.http import JSON, as_json
from pyswarm.common.json_objects import omit_zero
from pyswarm.daemon.http.errors import rpc
from pyswarm.daemon.http.request import control, flag
from pyswarm.daemon.wire.kinds import SHOWN
from pyswarm.daemon.wire.task import show_short_task

_SELECTORS = [Selector(kinds=frozenset({Task, *SHOWN}))]
_BATCH = 100

log = logger("pyswarm.engineapi")


async def watch(request: web.Request) -> web.StreamResponse:
    """Send all tasks in a short form, then the line `{"Complete": true}`. With `follow`, then send each change.

    Each line is a JSON object with changed tasks in `Tasks`, the IDs of removed tasks in `Removed`, and the kinds of
    other changed objects in `Changed`. Clients then read the lists of these kinds again. If the stream ends, clients
    must begin again with a new stream.
    """
    cluster = control(request)
    _, version = await rpc(cluster.changes_since(_SELECTORS, NEVER))
    tasks = await rpc(cluster.list_tasks({}))
    response = web.StreamResponse(headers=JSON)
    await response.prepare(request)
    try:
        for some in batched(tasks, _BATCH, strict=False):
            await response.write(_line({"Tasks": [show_short_task(task) for task in some]}))
            await asyncio.sleep(0)
        await response.write(_line({"Complete": True}))
        if not flag(request, "follow"):
            return response
        async with aclosing(cluster.watch(_SELECTORS, version)) as stream:
            async for changes in stream:
                await response.write(_line(_show(changes)))
    except ConnectionResetError:
        log.debug("the client closed the stream of changes")
    except PyswarmError as error:
        log.info("a stream of changes ends", reason=error.message)
    return response


def _show(changes: Changes) -> api.Changes:
    tasks = {event.object.id: event for event in changes.events if isinstance(event.object, Task)}
    removed = [task_id for task_id, event in tasks.items() if event.kind is EventKind.DELETE]
    kinds = {SHOWN[type(event.object)].type_name for event in changes.events if type(event.object) in SHOWN}
    return omit_zero(
        Tasks=[
            show_short_task(event.object)
            for event in tasks.values()
            if isinstance(event.object, Task) and event.kind is not EventKind.DELETE
        ],
        Removed=removed,
        Changed=sorted(kinds),
    )


def _line(value: api.Changes) -> bytes:
    return as_json(value) + b"\n"
