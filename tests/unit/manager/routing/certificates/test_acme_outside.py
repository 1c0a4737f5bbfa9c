"""Orders from a real pebble behind a CDN, with checks that are wrong, and with the faults of public authorities."""

import base64
import json
from contextlib import asynccontextmanager

import pytest
from aiohttp import web

from core.clock import SECOND
from core.model import Service, ServiceSpec
from core.model.routes import Route
from core.settings.routes import route_labels
from manager.routing.certificates.acme import dns_check, issuer
from manager.routing.certificates.acme.renewal import RenewalTimes
from manager.routing.certificates.pem import validity_of
from manager.routing.settings import change_router
from tests.support.memory.acme_leader import acme_leader, behind_proxy, serving
from tests.support.ports import free_port
from tests.support.servers.pebble import PROGRAMS, run_pebble

pytestmark = pytest.mark.programs(*PROGRAMS, "busybox")
SHOP = "shop.example.com"
CDN, OFF = "127.0.0.2", "127.0.0.3"


@pytest.fixture(scope="module")
def port():
    return free_port()


@pytest.fixture(scope="module")
def pebble(port):
    with run_pebble(http_port=port) as running:
        yield running


@pytest.fixture
async def leader(pebble, port, monkeypatch):
    monkeypatch.setattr(dns_check, "_PAUSE", 0)
    pebble.point(SHOP, "127.0.0.1")
    async with acme_leader(pebble, port) as running:
        yield running


async def issue_and_store(leader, name=SHOP):
    issued = await leader.issue(name)
    begin, end = validity_of(issued.chain)
    times = {"not_before": begin, "not_after": end, "renew_at": issued.renew_at}
    await leader.set(name, chain=issued.chain, directory=issued.directory, error="", **times)


async def fail_and_store(leader):
    failure = await leader.failure(SHOP)
    await leader.set(SHOP, error=failure.message, is_blocked=failure.is_blocked)
    return failure


def problem(status, code, detail):
    return web.json_response({"type": f"urn:ietf:params:acme:error:{code}", "detail": detail}, status=status)


@asynccontextmanager
async def cdn(leader, forward, location="https://{host}:{port}{path}"):
    """Point the name to a server that redirects all requests. `forward` handles HTTPS. Yield the port for HTTPS."""
    port = free_port()

    async def redirect(request):
        target = location.format(host=request.url.host, port=port, path=request.path)
        return web.Response(status=301, headers={"Location": target})

    leader.pebble.point(SHOP, CDN)
    async with serving(redirect, CDN, leader.port), serving(forward, CDN, port, leader.pebble.server_context):
        yield port


async def test_a_cdn_that_redirects_to_https_gets_a_certificate(leader):
    async with cdn(leader, leader.respond):
        await leader.issue(SHOP)


async def test_a_redirect_to_another_name_is_followed(leader):
    leader.pebble.point("origin.example.com", "127.0.0.1")
    async with cdn(leader, leader.respond, f"http://origin.example.com:{leader.port}{{path}}"):
        await leader.issue(SHOP)


async def test_a_cdn_that_cannot_reach_the_router_is_named_with_its_redirect_and_status(leader):
    async def no_handshake(request):
        return web.Response(status=525)

    before = leader.pebble.orders
    async with cdn(leader, no_handshake) as port:
        first, second = await leader.failure(SHOP), await leader.failure(SHOP)
    assert f"status 301 to https://{SHOP}:{port}/.well-known/acme-challenge/TOKEN, then status 525" in first.message
    assert "without a redirect, or use DNS-01" in first.message
    assert (second.message, leader.pebble.orders) == (first.message, before)


@pytest.mark.parametrize(
    "location",
    [
        "{path}",
        "https://{host}:{port}/login",
        "https://unknown.example.com:{port}{path}",
        "https://{host}:x{path}",
        "ftp://{host}:{port}{path}",
        "",
    ],
)
async def test_a_redirect_that_leads_elsewhere_causes_no_order_and_no_other_request(leader, location):
    requests = []

    async def record(request):
        requests.append(request.path)
        return await leader.respond(request)

    before = leader.pebble.orders
    async with cdn(leader, record, location):
        assert "port 80 redirects" in (await leader.failure(SHOP)).message
    assert (requests, leader.pebble.orders) == ([], before)


async def test_an_address_of_a_node_that_is_off_does_not_stop_an_order(leader):
    leader.pebble.point(SHOP, "127.0.0.1", OFF)  # pebble takes the first one
    await leader.issue(SHOP)


async def test_a_renewal_succeeds_if_only_the_authority_reaches_the_cluster(leader):
    async def gateway(request):
        is_outside = "pebble" in request.headers["User-Agent"].lower()
        return await leader.respond(request) if is_outside else web.Response(text="the gateway's own page")

    await issue_and_store(leader)
    leader.pebble.point(SHOP, CDN)
    leader.pebble.point("new.example.com", CDN)
    async with serving(gateway, CDN, leader.port):
        assert "another server responds" in (await leader.failure("new.example.com")).message
        await leader.issue(SHOP)


async def test_a_renewal_succeeds_although_a_router_has_not_confirmed_the_route(leader, monkeypatch):
    monkeypatch.setattr(issuer, "_ROUTER_TIMEOUT", 0)
    await issue_and_store(leader)
    spec = ServiceSpec("web", route_labels([Route(SHOP, port=80)]))
    await leader.change(lambda tx: tx.create(Service("web", spec=spec)))
    leader.pending_routes.add("web")
    await leader.issue(SHOP)


@pytest.mark.slow
async def test_a_renewal_succeeds_if_only_the_authority_sees_the_txt_record(leader, monkeypatch):
    monkeypatch.setattr(dns_check, "_PROPAGATION_TIMEOUT", 0.1)
    await issue_and_store(leader)
    with run_pebble() as inner_dns:
        await leader.use_dns_job(
            leader.pebble.dns_script, dns_names=("*.example.com",), resolvers=(inner_dns.resolver,)
        )
        assert "has not appeared" in (await leader.failure("new.example.com")).message
        await leader.issue(SHOP)


async def test_a_renewal_that_the_authority_refuses_too_is_ordered_with_backoff_and_checked_often(leader, monkeypatch):
    await issue_and_store(leader)
    # Pebble reuses one in 100 of an account's authorizations, although reuse is off.
    await leader.change(lambda tx: change_router(tx, acme_account=None))
    leader.replace_leader()
    leader.pebble.point(SHOP, OFF)
    before, now = leader.pebble.orders, leader.clock.now()

    async def orders_after(seconds):
        monkeypatch.setattr(type(leader.clock), "now", lambda _: now + seconds * SECOND)
        failure = await fail_and_store(leader)
        assert "nothing responds on port 80" in failure.message
        assert "Without this check, the authority refused the validation" in failure.message
        assert failure.retry_at - leader.clock.now() < 40 * SECOND
        return leader.pebble.orders - before

    assert [await orders_after(seconds) for seconds in (0, 149, 200, 499, 600)] == [1, 1, 2, 2, 3]
    await leader.set(SHOP, error="")  # as `cert renew` does
    assert await orders_after(600) == 4
    leader.pebble.point(SHOP, "127.0.0.1")
    await leader.issue(SHOP)


@pytest.mark.parametrize(
    ("path", "status", "code"),
    [
        ("/my-order/", 404, "malformed"),
        ("/authZ/", 404, "malformed"),
        ("/chalZ/", 404, "malformed"),
        ("/finalize-order/", 404, "malformed"),
        ("/finalize-order/", 403, "orderNotReady"),
        ("/certZ/", 404, "malformed"),
    ],
)
async def test_an_order_survives_a_replica_of_the_authority_that_lags(leader, path, status, code):
    responses = [problem(status, code, "not found") for _ in range(2)]

    async def lagging(request):
        return responses.pop() if responses else None

    before = leader.pebble.orders
    async with behind_proxy(leader) as handlers:
        handlers[path] = lagging
        await leader.issue(SHOP)
    assert (responses, leader.pebble.orders) == ([], before + 1)


@pytest.mark.parametrize("has_body", [True, False])
async def test_an_order_that_stays_unknown_is_replaced_without_the_user(leader, monkeypatch, has_body):
    async def lost(request):
        return problem(404, "malformed", "No order for ID") if has_body else web.Response(status=404)

    async with behind_proxy(leader) as handlers:
        handlers["/my-order/"] = lost
        with monkeypatch.context() as patch:
            patch.setattr(issuer, "_ORDER_TIMEOUT", 0.2)
            failure = await leader.failure(SHOP)
        assert (failure.is_blocked, leader.certificate(SHOP).order) == (False, None)


@pytest.mark.parametrize(("status", "longest"), [(200, 60), (500, 60), (503, 86410)])
async def test_a_retry_after_of_a_day_counts_only_for_an_outage_or_a_rate_limit(leader, monkeypatch, status, longest):
    async def slow(request):
        body = {"status": "processing"} if status == 200 else {"type": "urn:ietf:params:acme:error:serverInternal"}
        return web.json_response(body, status=status, headers={"Retry-After": "86400"})

    monkeypatch.setattr(issuer, "_ORDER_TIMEOUT", 1)
    async with behind_proxy(leader) as handlers:
        handlers["/my-order/"] = slow
        before = leader.clock.now()
        failure = await leader.failure(SHOP)
    assert failure.retry_at - leader.clock.now() < longest * SECOND
    assert failure.retry_at - before > (longest - 60) * SECOND
    assert leader.certificate(SHOP).order is not None


async def replaced_by(order_request):
    payload = json.loads(base64.urlsafe_b64decode((await order_request.json())["payload"] + "=="))
    return payload.get("replaces")


@pytest.mark.parametrize("refusal", [None, (409, "alreadyReplaced"), (403, "unauthorized")])
async def test_a_renewal_names_the_certificate_that_it_replaces_if_the_authority_accepts_that(leader, refusal):
    replaced, asked = [], []

    async def new_order(request):
        replaced.append(await replaced_by(request))
        return problem(*refusal, "not replaceable") if refusal and replaced[-1] else None

    async def renewal_information(request):
        asked.append(request.path.removeprefix("/ari/"))
        return web.Response(status=404)

    async with behind_proxy(leader) as handlers:
        await issue_and_store(leader)
        handlers |= {"/order-plz": new_order, "/ari/": renewal_information}
        await RenewalTimes(leader.store, leader.replicator, leader.clock, leader.issuer.account).check_all()
        await leader.issue(SHOP)
    # The library computes the id for the renewal information. A request is repeated after a bad nonce.
    assert list(dict.fromkeys(replaced)) == [*asked, *([None] if refusal else [])]
    assert asked


@pytest.mark.parametrize(("status", "code"), [(429, "rateLimited"), (503, "serverInternal")])
async def test_a_renewal_that_meets_a_rate_limit_or_an_outage_waits_without_a_second_order(leader, status, code):
    replaced = []

    async def new_order(request):
        replaced.append(await replaced_by(request))
        response = problem(status, code, "come back later")
        response.headers["Retry-After"] = "900"
        return response

    async with behind_proxy(leader) as handlers:
        await issue_and_store(leader)
        handlers["/order-plz"] = new_order
        before = leader.clock.now()
        failure = await leader.failure(SHOP)
    assert [bool(name) for name in replaced] == [True]
    assert failure.retry_at - before >= 900 * SECOND
