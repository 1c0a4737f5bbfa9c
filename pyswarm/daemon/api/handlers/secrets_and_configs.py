"""Changes of secrets and configs. `objects` lists and inspects them."""

from collections.abc import Callable

from aiohttp import web

from core.ids import is_id
from core.model import Config, Secret, SecretOrConfigKind, SecretOrConfigSpec, SecretSpec
from manager.state.store import lookup
from manager.transactions.references import version_with
from pyswarm.common import api
from pyswarm.common.http import json_response, read_body
from pyswarm.daemon.api.author import author
from pyswarm.daemon.http.errors import rpc
from pyswarm.daemon.http.request import control, new_request_id, version
from pyswarm.daemon.http.response import done
from pyswarm.daemon.wire.secrets_and_configs import read_config_spec, read_new_data, read_secret_spec


class _Writes:
    """The calls that change or compare objects of one kind: secrets or configs."""

    def __init__(self, kind: SecretOrConfigKind, read_spec: Callable[[object], SecretOrConfigSpec]) -> None:
        self._kind = kind
        self._spec = read_spec
        self._noun = kind.__name__.lower()

    async def create(self, request: web.Request) -> web.Response:
        cluster = control(request)
        spec = self._spec(await read_body(request))
        item = Secret(spec=spec) if isinstance(spec, SecretSpec) else Config(spec=spec)
        return json_response(api.Created(ID=await rpc(cluster.create_object(item, new_request_id()))), status=201)

    async def update(self, request: web.Request) -> web.Response:
        """Change the labels. Nothing else can be changed."""
        cluster, ref = control(request), request.match_info["ref"]
        wanted = version(request, self._noun)
        spec = self._spec(await read_body(request))
        item_id = ref if is_id(ref) else (await rpc(cluster.get_object(self._kind, ref))).id
        await rpc(cluster.update_secret_or_config(item_id, wanted, spec))
        return done()

    async def add_version(self, request: web.Request) -> web.Response:
        """Add a version of a secret or config, and return its `ID`.

        The body has the `Data` in base64. With `KeepServices`, services keep using the old version.
        """
        cluster, ref = control(request), request.match_info["ref"]
        data, keep_services = read_new_data(await read_body(request))
        version_id = await rpc(
            cluster.add_secret_or_config_version(
                self._kind, ref, data, new_request_id(), keep_services=keep_services, by=author(request)
            )
        )
        return json_response(api.Created(ID=version_id), status=201)

    async def compare(self, request: web.Request) -> web.Response:
        """Return in `Same` whether the newest version of a secret or config has the `Data` of the body.

        `ID` is that of the version that a release with this data would use, if it needs no new one.
        """
        cluster = control(request)
        data, _ = read_new_data(await read_body(request))
        is_same = await rpc(cluster.has_data(self._kind, request.match_info["ref"], data))
        view, _ = await cluster.read_state()
        used = version_with(view, lookup(view, self._kind, request.match_info["ref"]), data)
        return json_response(api.Comparison(Same=is_same, ID=used.id if used else ""))

    async def remove(self, request: web.Request) -> web.Response:
        await rpc(control(request).remove_object(self._kind, request.match_info["ref"]))
        return done(204)


secrets, configs = _Writes(Secret, read_secret_spec), _Writes(Config, read_config_spec)
