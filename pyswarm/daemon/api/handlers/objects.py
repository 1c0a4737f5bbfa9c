"""List, inspect, create, update and remove for each kind of object that has a codec in `wire.kinds`.

Only pyswarm's own kinds use `create`, `update` and `remove`, so their errors lack Docker's prefix (see `errors`).
"""

from typing import Any

from aiohttp import web

from core.model import Meta
from manager.state.store import STORED, Kind
from pyswarm.common import api
from pyswarm.common.http import json_response, read_body
from pyswarm.daemon.http.errors import rpc
from pyswarm.daemon.http.request import control, filters, new_request_id, version
from pyswarm.daemon.http.response import done, list_response
from pyswarm.daemon.wire.kinds import SHOWN, Codec


class _Handlers:
    def __init__(self, kind: Kind, codec: Codec[Any]) -> None:
        self._kind: type[Any] = kind
        self._codec = codec

    async def list_all(self, request: web.Request) -> web.StreamResponse:
        """Return the objects that match `filters`."""
        items = await rpc(control(request).list_objects(self._kind, filters(request)))
        return await list_response(request, items, self._codec.show)

    async def inspect(self, request: web.Request) -> web.Response:
        """Return the object with this name or id."""
        return json_response(
            self._codec.show(await rpc(control(request).get_object(self._kind, request.match_info["ref"])))
        )

    async def create(self, request: web.Request) -> web.Response:
        """Create an object from the spec in the body, and return its `ID`."""
        cluster = control(request)
        item = self._kind(spec=self._codec.read_spec(await read_body(request)))
        return json_response(api.Created(ID=await cluster.create_object(item, new_request_id())), status=201)

    async def update(self, request: web.Request) -> web.Response:
        """Replace the spec of the object with this name or id. `version` is the one that the client has read."""
        cluster, meta = control(request), Meta(version(request, STORED[self._kind].noun))
        spec = self._codec.read_spec(await read_body(request))
        stored = await cluster.get_object(self._kind, request.match_info["ref"])
        await cluster.update_object(self._kind(stored.id, meta, spec))
        return done()

    async def remove(self, request: web.Request) -> web.Response:
        """Remove the object with this name or id."""
        await control(request).remove_object(self._kind, request.match_info["ref"])
        return done(204)


of = {kind: _Handlers(kind, shown.codec) for kind, shown in SHOWN.items() if shown.codec}
