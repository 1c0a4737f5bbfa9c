"""The readiness check of a route with `protocol: https` or `strip`. This process takes the place of the task."""

import asyncio
import os
import ssl

import pytest
from aiohttp import web

from core.model import ReadyState, Task, TaskSpec
from core.model.routes import Route
from core.settings.routes import route_labels
from tests.support.data.own_certificates import OwnAuthority
from tests.support.memory.acme_leader import serving
from tests.support.ports import free_port
from worker.executor.readiness import ReadinessCheck

pytestmark = pytest.mark.root


async def test_task_with_any_certificate_is_ready_once_it_responds_without_a_server_error(tmp_path):
    (tmp_path / "pem").write_bytes(OwnAuthority().issue("other.test").both)
    context, port, statuses = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), free_port(), [200, 503]
    context.load_cert_chain(tmp_path / "pem")

    async def respond(request):
        return web.Response(status=statuses.pop())

    labels = route_labels([Route("shop.test", port=port, protocol="https")])
    check = ReadinessCheck(Task(spec=TaskSpec(service_labels=labels)), os.getpid(), frozenset([port]))
    async with serving(respond, "0.0.0.0", port, context), asyncio.timeout(60):
        await check.until_ready(print)
    assert (check.latest.state, statuses) == (ReadyState.READY, [])


@pytest.mark.parametrize(("path", "wanted"), [("", "/"), ("/api/up", "/up"), ("/apis", "/apis")])
async def test_check_has_the_path_that_the_router_would_send(path, wanted):
    port, seen = free_port(), []

    async def respond(request):
        seen.append((request.path, request.headers["X-Forwarded-Prefix"]))
        return web.Response()

    labels = route_labels([Route("shop.test", "/api", port, check=path, strip=True)])
    check = ReadinessCheck(Task(spec=TaskSpec(service_labels=labels)), os.getpid(), frozenset([port]))
    async with serving(respond, "0.0.0.0", port), asyncio.timeout(60):
        await check.until_ready(print)
    assert seen == [(wanted, "/api")]
