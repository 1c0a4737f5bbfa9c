"""Orders from a real pebble on loopback."""

import asyncio
from dataclasses import replace
from datetime import UTC, datetime, timedelta, timezone
from email.utils import format_datetime

import pytest
from aiohttp import web

from core.clock import SECOND
from core.model import Service, ServiceSpec, TaskState
from core.model.routes import Route
from core.settings.routes import route_labels
from manager.routing.certificates.acme.lookups import Lookups
from manager.routing.certificates.acme.renewal import RenewalTimes
from manager.routing.certificates.pem import names_of, validity_of
from manager.routing.settings import change_router, router_of
from tests.support.memory.acme_leader import acme_leader, behind_proxy, in_background, serving
from tests.support.ports import free_port
from tests.support.servers.pebble import EAB_KEY, EAB_KEY_ID, PROGRAMS, run_pebble, server_certificate
from tests.support.waiting import eventually

pytestmark = pytest.mark.programs(*PROGRAMS, "busybox")
SHOP = "shop.example.com"
WILDCARD = "*.example.com"
RECORD = "_acme-challenge.example.com."


@pytest.fixture(scope="module")
def port():
    return free_port()


@pytest.fixture(scope="module")
def pebble(port):
    with run_pebble(http_port=port) as running:
        yield running


@pytest.fixture
async def leader(pebble, port):
    pebble.point(SHOP, "127.0.0.1")
    async with acme_leader(pebble, port) as running:
        yield running


def seconds_until_retry(leader, failure) -> float:
    return (failure.retry_at - leader.clock.now()) / SECOND


async def other_server(request):
    return web.Response(text="parked")


async def test_an_order_gives_a_certificate_that_is_renewed_after_two_thirds_of_its_lifetime(leader):
    issued = await leader.issue(SHOP)
    begin, end = validity_of(issued.chain)
    assert names_of(issued.chain) == (SHOP,)
    assert (issued.renew_at, issued.directory) == (begin + (end - begin) * 2 // 3, leader.pebble.directory)
    assert router_of(leader.store).acme_account.terms_url


@pytest.mark.parametrize("accepted", ["", "https://127.0.0.1:1/former"])
async def test_nothing_contacts_an_authority_without_consent_to_its_terms(leader, accepted):
    await leader.configure(accepted_directory=accepted)
    before = leader.pebble.requests
    failure = await leader.failure(SHOP)
    assert "--acme-accept-terms" in failure.message
    assert (failure.is_blocked, leader.pebble.requests) == (True, before)


@pytest.mark.parametrize(
    ("addresses", "cause"),
    [
        ((), "has no A or AAAA record"),
        (
            ("127.0.0.2",),
            "A record of shop.example.com is 127.0.0.2, but another server responds on port 80 (status 200)",
        ),
        (("::1",), "AAAA record of shop.example.com is ::1, but"),
    ],
)
@pytest.mark.slow
async def test_wrong_dns_causes_no_order_until_it_is_fixed(leader, addresses, cause):
    leader.pebble.point(SHOP, *addresses)
    before = leader.pebble.orders
    async with serving(other_server, "127.0.0.2", leader.port):
        failure = await leader.failure(SHOP)
    assert cause in failure.message
    assert (failure.is_blocked, failure.counts, leader.pebble.orders) == (True, False, before)
    assert seconds_until_retry(leader, failure) < 7
    leader.pebble.point(SHOP, "127.0.0.1")
    await leader.issue(SHOP)
    assert leader.pebble.orders == before + 1


@pytest.mark.parametrize("way_out", [{"skip_dns_check": True}, {"public_addresses": ("127.0.0.2",)}])
async def test_a_failed_validation_gives_the_authoritys_reason_and_a_long_backoff(leader, way_out):
    leader.pebble.point(SHOP, "127.0.0.2")
    await leader.configure(**way_out)
    await leader.set(SHOP, failures=2)
    failure = await leader.failure(SHOP)
    assert "refused the validation" in failure.message
    assert "port 80 is open" in failure.message
    assert (failure.counts, leader.certificate(SHOP).order) == (True, None)
    assert seconds_until_retry(leader, failure) > 500


async def test_no_order_is_made_before_the_routers_have_confirmed_the_route(leader):
    spec = ServiceSpec("web", route_labels([Route(SHOP, port=80)]))
    await leader.change(lambda tx: tx.create(Service("web", spec=spec)))
    leader.pending_routes.add("web")
    before = leader.pebble.orders
    issuing = asyncio.create_task(leader.issue(SHOP))
    await eventually("an account", lambda: (account := router_of(leader.store).acme_account) and account.url)
    await asyncio.sleep(0.3)
    assert leader.pebble.orders == before
    leader.pending_routes.clear()
    await issuing


async def test_a_new_leader_finishes_the_same_order(leader):
    before = leader.pebble.orders
    first = asyncio.create_task(leader.issue(SHOP))

    async def lose_leadership():
        first.cancel()

    leader.on_validation = lose_leadership
    await asyncio.wait([first])
    order = leader.certificate(SHOP).order
    leader.replace_leader()
    assert (await leader.issue(SHOP)).key == order.key
    assert leader.pebble.orders == before + 1


async def test_concurrent_orders_share_an_account_which_follows_the_settings(leader):
    names = [f"n{number}.example.com" for number in range(3)]
    for name in names:
        leader.pebble.point(name, "127.0.0.1")
    before = leader.pebble.log.count("accounts in memory")
    await asyncio.gather(*map(leader.issue, names))
    first = router_of(leader.store).acme_account
    await leader.configure(email="ops@example.com")
    await leader.issue(SHOP)
    second = router_of(leader.store).acme_account
    assert (second.url, second.email) == (first.url, "ops@example.com")
    assert leader.pebble.log.count("accounts in memory") == before + 1
    async with behind_proxy(leader):
        assert (await leader.issue(SHOP)).directory == leader.settings.directory != first.directory
    assert router_of(leader.store).acme_account.key != first.key


async def test_an_account_that_the_authority_has_lost_is_registered_again(leader):
    await leader.issue(SHOP)
    account = router_of(leader.store).acme_account
    await leader.change(lambda tx: change_router(tx, acme_account=replace(account, url=account.url + "999")))
    assert not (await leader.failure(SHOP)).is_blocked
    await leader.issue(SHOP)


@pytest.mark.slow
async def test_an_external_account_binding_is_sent_if_the_authority_needs_one(leader):
    with run_pebble(http_port=leader.port, needs_eab=True) as strict:
        strict.point(SHOP, "127.0.0.1")
        await leader.configure(strict.settings)
        assert "--acme-eab-key-id" in (await leader.failure(SHOP)).message
        await leader.configure(eab_key_id=EAB_KEY_ID, eab_secret="eab")
        assert "the secret eab must have" in (await leader.failure(SHOP)).message
        await leader.add_secret("eab", EAB_KEY + "\n")
        await leader.issue(SHOP)


async def test_an_unknown_server_certificate_and_a_wrong_url_are_explained(leader):
    await leader.configure(ca=server_certificate("127.0.0.1")[0].decode())
    assert "--acme-ca FILE" in (await leader.failure(SHOP)).message
    for url in (leader.pebble.directory + "x", f"https://127.0.0.1:{free_port()}/dir"):
        await leader.configure(leader.pebble.settings, directory=url, accepted_directory=url)
        assert "check the URL" in (await leader.failure(SHOP)).message


@pytest.mark.parametrize("as_date", [False, True])
async def test_a_rate_limit_delays_the_next_attempt_and_keeps_the_order(leader, as_date):
    end = format_datetime(datetime.now(timezone(timedelta(hours=2))) + timedelta(seconds=9000))

    async def limited(request):
        problem = {"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many certificates"}
        return web.json_response(problem, status=429, headers={"Retry-After": end if as_date else "9000"})

    async with behind_proxy(leader) as handlers:
        handlers["/finalize"] = limited
        failure = await leader.failure(SHOP)
        assert "too many certificates (rateLimited)" in failure.message
        assert 8800 < seconds_until_retry(leader, failure) < 9100
        handlers.clear()
        before = leader.pebble.orders
        await leader.issue(SHOP)
        assert leader.pebble.orders == before


async def test_a_hanging_authority_does_not_delay_new_settings(leader):
    hanging, released = [], asyncio.Event()

    async def hang(request):
        hanging.append(request)
        await released.wait()
        return web.Response(status=503)

    async with behind_proxy(leader) as handlers:
        handlers["/"] = hang
        first = asyncio.create_task(leader.failure(SHOP))
        await eventually("a request", lambda: hanging)
        await leader.configure(leader.pebble.settings)
        assert "settings have changed" in (await first).message
        await leader.issue(SHOP)
        assert hanging[0].transport is not None, "the first request has timed out"
        released.set()


async def test_the_authoritys_renewal_window_replaces_the_time_from_the_lifetime(leader):
    start = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)

    async def window(request):
        times = {"start": start.isoformat(), "end": (start + timedelta(hours=1)).isoformat()}
        return web.json_response({"suggestedWindow": times})

    async def renewal_time():
        await RenewalTimes(leader.store, leader.replicator, leader.clock, leader.issuer.account).check_all()
        return leader.certificate(SHOP).renew_at

    async def issue():
        issued = await leader.issue(SHOP)
        begin, end = validity_of(issued.chain)
        times = {"not_before": begin, "not_after": end, "renew_at": issued.renew_at}
        await leader.set(SHOP, chain=issued.chain, directory=issued.directory, **times)
        return issued.renew_at

    assert await issue() == await renewal_time()  # pebble suggests none
    async with behind_proxy(leader) as handlers:
        assert await issue() == await renewal_time()  # the request fails
        handlers["/ari/"] = window
        assert 0 <= await renewal_time() / SECOND - start.timestamp() <= 3600


async def test_a_wildcard_without_a_job_is_explained(leader):
    before = leader.pebble.requests
    failure = await leader.failure(WILDCARD)
    assert "--acme-dns-image" in failure.message
    assert (failure.is_blocked, leader.pebble.requests) == (True, before)


async def test_a_wildcard_waits_for_its_record_and_a_new_leader_cleans_up(leader):
    await leader.use_dns_job("true")
    first = asyncio.create_task(leader.issue(WILDCARD))
    await eventually("the job has run", lambda: leader.job_runs)
    await asyncio.sleep(0.5)
    first.cancel()
    leader.replace_leader()
    [(_, _, value)] = leader.job_runs
    async with in_background(leader.issuer.run()):
        leader.pebble.change_dns("set-txt", host=RECORD, value=value)
        assert names_of((await leader.issue(WILDCARD)).chain) == (WILDCARD,)
        await eventually("the job is removed", lambda: not list(leader.store.services()))
    assert leader.job_runs == [("present", RECORD, value), ("cleanup", RECORD, value)]


@pytest.mark.slow
async def test_a_domain_and_its_wildcard_use_their_common_record_in_turn(leader):
    await leader.use_dns_job(leader.pebble.dns_script, dns_names=("example.com",))
    first = asyncio.create_task(leader.issue(WILDCARD))
    await eventually("the job has run", lambda: leader.job_runs)
    assert "waits for other DNS jobs" in (await leader.failure("example.com")).message
    async with in_background(leader.issuer.run()):
        await first
        await eventually("the job is removed", lambda: not list(leader.store.services()))
        assert not await Lookups(leader.settings.resolvers).has_text(RECORD, leader.job_runs[0][2])
        await leader.issue("example.com")


@pytest.mark.slow
async def test_an_order_right_after_a_failed_job_waits_for_its_clean_up_and_does_not_fail(leader):
    await leader.use_dns_job('[ "$1" = cleanup ] && sleep 1')
    assert "could not add" in (await leader.failure(WILDCARD)).message
    await leader.use_dns_job(leader.pebble.dns_script)
    async with in_background(leader.issuer.run()):
        assert names_of((await leader.issue(WILDCARD)).chain) == (WILDCARD,)


async def test_a_failed_job_shows_its_output_without_secrets_and_is_removed(leader):
    await leader.use_dns_job("echo $1 refused for token s3cr3t; exit 3", dns_secrets=("dns",))
    assert "pyswarm secret create dns" in (await leader.failure(WILDCARD)).message
    await leader.add_secret("dns", "TOKEN='s3cr3t'\n")
    async with in_background(leader.issuer.run()):
        failure = await leader.failure(WILDCARD)
        assert "non-zero exit (3); its output: present refused for token ***" in failure.message
        await eventually("the job is removed", lambda: not list(leader.store.services()))
    assert f"could not remove {RECORD}" in leader.certificate(WILDCARD).error


async def test_a_job_whose_node_is_lost_runs_again_for_the_same_order(leader, tmp_path):
    await leader.use_dns_job(f"mkdir {tmp_path}/first && exec sleep 600; {leader.pebble.dns_script}")
    before, issuing = leader.pebble.orders, asyncio.create_task(leader.issue(WILDCARD))
    await eventually("the job runs", (tmp_path / "first").exists)
    [task] = leader.store.tasks()
    await leader.change(lambda tx: tx.change(task, node_id="removed", desired_state=TaskState.SHUTDOWN))
    await issuing
    assert (leader.job_runs, leader.pebble.orders) == (leader.job_runs[:1] * 2, before + 1)


async def test_new_settings_replace_a_job_that_hangs(leader):
    await leader.use_dns_job('[ "$1" = cleanup ] || exec sleep 600')
    async with in_background(leader.issuer.run()):
        first = asyncio.create_task(leader.failure(WILDCARD))
        await eventually("the job runs", lambda: leader.job_runs)
        await leader.use_dns_job(leader.pebble.dns_script)
        await first
        await eventually("the job is removed", lambda: not list(leader.store.services()))
        await leader.issue(WILDCARD)
