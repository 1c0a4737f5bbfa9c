"""The calls that create and test receivers of messages."""

from aiohttp import web

from core.errors import FailedPrecondition, InvalidArgument
from core.model import Notification, Notifier
from manager.notifications.notifiers import check_new
from manager.state.store import lookup
from pyswarm.common import api
from pyswarm.common.http import json_response, read_body
from pyswarm.daemon.http.request import control, new_request_id
from pyswarm.daemon.http.response import done
from pyswarm.daemon.leader import delivery
from pyswarm.daemon.leader.notifications import signed
from pyswarm.daemon.wire.notifiers import read_notifier_spec

_TEST = Notification("Test of pyswarm", "This receiver gets the cluster's messages.", is_end=True)


async def create(request: web.Request) -> web.Response:
    """Create a notifier with a `Name` and a `URL`, and return its `ID`. With `Heartbeat`, it gets no messages.

    With `Team`, it gets only that team's problems. No call returns the URL.
    """
    cluster, spec = control(request), read_notifier_spec(await read_body(request))
    check_new((await cluster.read_state()).view, spec)
    if not spec.is_heartbeat and (error := await delivery.check_url(spec.url)):
        raise InvalidArgument(
            f"apprise cannot use this URL ({error}): write it like mailtos://USER:PASSWORD@HOST or "
            "ntfys://HOST/TOPIC, and a web hook like jsons://HOST/PATH, or without TLS json://HOST/PATH"
        )
    return json_response(api.Created(ID=await cluster.create_object(Notifier(spec=spec), new_request_id())), status=201)


async def try_out(request: web.Request) -> web.Response:
    """Send a test message or one heartbeat from this manager. The error says why the receiver has not accepted it."""
    view, _ = await control(request).read_state()
    spec = lookup(view, Notifier, request.match_info["ref"]).spec
    if spec.is_heartbeat:
        error = await delivery.beat(spec.url)
    else:
        outcome = await delivery.send(spec.url, signed(view, _TEST))
        error = outcome.error
    if error:
        raise FailedPrecondition(f"{spec.name} has not accepted the test: {error}")
    return done(204)
