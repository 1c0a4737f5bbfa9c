"""People and CI jobs log in with OIDC, through the real gateway."""

import asyncio
import json
import time
from base64 import b64encode, urlsafe_b64decode, urlsafe_b64encode
from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import datetime

import aiohttp
import jwt
import pytest
from aiohttp import web
from cryptography.hazmat.primitives.asymmetric import rsa
from structlog.testing import capture_logs

from core.ids import new_id
from core.model import Gateway, User, UserSpec
from manager.server.recovery import with_first_node
from pyswarm.daemon.access import issuers
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.gateway import HOST, RunningGateway, gateway_for
from tests.support.memory.stage import make_node
from tests.support.servers.browser import start_browser, visit
from tests.support.servers.oidc import CLIENT_ID, CLIENT_SECRET, SigningIssuer, provider, signing_issuer

MAIN = {"repository_id": "42", "ref": "refs/heads/main"}
P256_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
PROOF = {"Code": "code", "Verifier": "verifier", "Nonce": "nonce"}


@pytest.fixture(autouse=True)
def forget_issuers() -> None:
    issuers.issuer_at.cache_clear()


@pytest.fixture
async def issuer() -> AsyncIterator[SigningIssuer]:
    async with signing_issuer() as issuer:
        yield issuer


@pytest.fixture
async def gateway(node, cluster, issuer: SigningIssuer) -> AsyncIterator[RunningGateway]:
    """Has the user `ci`, for the branch main of one repository."""
    async with gateway_for(node) as gateway:
        await gateway.add_team("shop")
        await add_user(gateway, "ci", issuer=issuer.url, claims=MAIN)
        yield gateway


async def add_user(gateway: RunningGateway, name: str, **fields) -> None:
    user = User(spec=UserSpec(name, grants=("deployer:shop",), **fields))
    await gateway.cluster.control.create_object(user, new_id().encode())


async def call(gateway: RunningGateway, name: str, body: object = None) -> tuple[int, dict]:
    """Call the daemon as the gateway's process does, whose limit on failed logins would end some tests."""
    async with (
        aiohttp.ClientSession(connector=aiohttp.UnixConnector(str(gateway.socket_path))) as session,
        session.request("GET" if body is None else "POST", f"http://d/pyswarm/login/{name}", json=body) as response,
    ):
        return response.status, await response.json()


async def log_in_job(gateway: RunningGateway, token: str) -> tuple[int, str]:
    """Return the status, and the user or the error."""
    status, body = await call(gateway, "id-token", {"IDToken": token})
    return status, body.get("User") or body["message"]


def hours_left(login: dict) -> int:
    return round((datetime.fromisoformat(login["ExpiresAt"]).timestamp() - time.time()) / 3600)


async def test_job_logs_in_once_and_deploys(gateway, issuer, pyswarm, tmp_path) -> None:
    job, token = PyswarmCli(tmp_path / "no-socket"), issuer.token(str(gateway.link), **MAIN)
    del job._environment["PYSWARM_HOST"]
    login = await job.run("login", gateway.link.text, environment={"PYSWARM_ID_TOKEN": token})
    assert "as ci (deployer of shop)" in login.stdout, login.stderr
    compose = tmp_path / "compose.yaml"
    compose.write_text("services: {web: {image: busybox}}")
    await job("stack", "deploy", "--detach", "--resolve-image", "never", "-c", str(compose), "shop")
    assert gateway.cluster.store.service_by_name("shop_web") is not None
    assert (await job("stack", "releases", "--format", "{{.By}}", "shop")).stdout == "ci\n"
    lines = (await pyswarm("audit", "--user", "ci", "--format", "{{.Action}} {{.Object}} {{.Address}}")).stdout
    assert lines.splitlines() == ["login id-token repo:acme/shop 127.0.0.1", "stack deploy shop/1 127.0.0.1"]


@pytest.mark.parametrize("algorithm", ["RS256", "ES256", "EdDSA"])
async def test_job_gets_an_hour(gateway, issuer, algorithm: str) -> None:
    issuer.rotate(algorithm)
    token = issuer.token([str(gateway.link)], repository_id=42, ref="refs/heads/main")
    status, login = await call(gateway, "id-token", {"IDToken": token})
    assert (status, login["User"], hours_left(login)) == (200, "ci", 1)


async def test_login_after_a_restore_waits_for_an_admin(gateway, issuer, pyswarm) -> None:
    restored = gateway.cluster.store.transaction()
    with_first_node(restored, make_node("first"), 1)
    spec = restored.named(User, "ci").spec
    restored.rollback()
    await gateway.cluster.write(lambda tx: tx.change(tx.named(User, "ci"), spec=spec))
    await pyswarm("user", "update", "--grant-add", "viewer:shop", "ci")
    status, message = await log_in_job(gateway, issuer.token(str(gateway.link), **MAIN))
    assert (status, "`pyswarm user confirm ci`" in message) == (401, True)
    assert "(suspended)" in (await pyswarm("user", "ls")).stdout
    assert "pyswarm user confirm --all" in (await pyswarm.run("status")).stdout
    assert (await pyswarm.run("user", "confirm")).exit != 0
    assert (await pyswarm("user", "confirm", "--all")).lines == ["ci"]
    assert await log_in_job(gateway, issuer.token(str(gateway.link), **MAIN)) == (200, "ci")
    assert "user confirm" not in (await pyswarm.run("status")).stdout


async def test_wrong_tokens_are_refused_and_recorded(gateway, issuer, node) -> None:
    audience, now = str(gateway.link), int(time.time())
    claims = jwt.decode(issuer.token(audience, **MAIN), options={"verify_signature": False})
    forger = SigningIssuer(issuer.url)
    forger.key_id = issuer.key_id
    wrong = [
        (issuer.token(audience, **{**MAIN, "repository_id": "43"}), "no user has this job's claims"),
        (issuer.token(audience, **{**MAIN, "repository_id": ["42"]}), "no user has this job's claims"),
        (issuer.token(audience, **{**MAIN, "ref": "refs/heads/main2"}), "no user has this job's claims"),
        (issuer.token(audience, repository_id="42"), "no user has this job's claims"),
        (issuer.token(f"https://{HOST}", **MAIN), f"only the audience {audience}"),
        (issuer.token([audience, "https://other.test"], **MAIN), f"only the audience {audience}"),
        (issuer.token(audience, **MAIN, iss=f"{issuer.url}/other"), "no user has the issuer"),
        (issuer.token(audience, **MAIN, iss=""), "no user has the issuer"),
        (issuer.token(audience, **MAIN, exp=now - 61), "has expired"),
        (issuer.token(audience, **MAIN, nbf=now + 600), "not valid yet"),
        (issuer.token(audience, **MAIN, exp=None), "an expiry"),
        (issuer.token(audience, **MAIN, exp=10**30), "an expiry"),
        (issuer.token(audience, **MAIN, sub=None), "a subject"),
        (jwt.encode(claims, None, "none"), "is signed with one of"),
        (jwt.encode(claims, issuer.public_key["x"], "HS256"), "is signed with one of"),
        (forger.token(audience, **MAIN), "not signed with a key of"),
    ]
    with capture_logs() as logs:
        for token, reason in wrong:
            status, message = await log_in_job(gateway, token)
            assert (status, reason in message) == (401, True), message
    assert gateway.cluster.store.named(User, "ci").tokens == ()
    assert issuer.asked == ["/.well-known/openid-configuration", "/keys"]
    trail = (node.audit_folder / "failures.jsonl").read_text()
    assert [json.loads(line)["Action"] for line in trail.splitlines()] == ["login id-token"] * len(wrong)
    assert "eyJ" not in trail + repr(logs)


@pytest.mark.filterwarnings("ignore::jwt.InsecureKeyLengthWarning")
async def test_short_key_is_not_trusted(gateway, issuer) -> None:
    issuer.rotate("RS256", rsa.generate_private_key(65537, 1024))
    assert (await log_in_job(gateway, issuer.token(str(gateway.link), **MAIN)))[0] == 401


async def test_token_works_once_also_with_another_form_of_its_signature(gateway, issuer) -> None:
    token = issuer.token(str(gateway.link), **MAIN, environment="live")
    results = await asyncio.gather(*(log_in_job(gateway, token) for _ in range(4)))
    assert sorted(status for status, _ in results) == [200, 401, 401, 401]
    signed, _, signature = token.rpartition(".")
    raw = urlsafe_b64decode(signature + "==")
    mirrored = raw[:32] + (P256_ORDER - int.from_bytes(raw[32:])).to_bytes(32)
    await add_user(gateway, "later", issuer=issuer.url, claims={**MAIN, "environment": "live"})
    for again in (token, f"{signed}.{urlsafe_b64encode(mirrored).decode().rstrip('=')}"):
        assert "was used before" in (await log_in_job(gateway, again))[1]


async def test_of_several_users_the_one_with_all_claims_logs_in(gateway, issuer) -> None:
    audience = str(gateway.link)
    await add_user(gateway, "previews", issuer=issuer.url, claims={"repository_id": "42"})
    await add_user(gateway, "live", issuer=issuer.url, claims={"repository_id": "42", "environment": "live"})
    assert await log_in_job(gateway, issuer.token(audience, **MAIN)) == (200, "ci")
    assert await log_in_job(gateway, issuer.token(audience, repository_id="42", ref="x")) == (200, "previews")
    status, message = await log_in_job(gateway, issuer.token(audience, **MAIN, environment="live"))
    assert (status, "matches the users ci, live, previews" in message) == (401, True)


async def test_keys_follow_a_rotation_but_are_not_fetched_for_each_request(gateway, issuer, monkeypatch) -> None:
    audience, now = str(gateway.link), [0.0]
    monkeypatch.setattr(issuers, "monotonic", lambda: now[0])
    assert (await log_in_job(gateway, issuer.token(audience, **MAIN)))[0] == 200
    old = issuer.token(audience, **MAIN)
    issuer.rotate()
    assert (await log_in_job(gateway, issuer.token(audience, **MAIN)))[0] == 401
    now[0] += 11
    await asyncio.gather(*(log_in_job(gateway, SigningIssuer(issuer.url).token(audience)) for _ in range(5)))
    assert issuer.asked.count("/keys") == 2
    assert (await log_in_job(gateway, issuer.token(audience, **MAIN)))[0] == 200
    assert (await log_in_job(gateway, old))[0] == 401

    withdrawn = issuer.token(audience, **MAIN)
    issuer.rotate()
    now[0] += 601
    assert (await log_in_job(gateway, withdrawn))[0] == 401


@pytest.mark.parametrize("fault", ["redirect", "large", "slow", "text", "issuer", "scheme"])
async def test_faulty_issuer_is_reported_and_not_asked_again_at_once(gateway, issuer, monkeypatch, fault: str) -> None:
    async def keys(request: web.Request) -> web.Response:
        if fault == "redirect":
            raise web.HTTPFound("/moved")
        if fault == "slow":
            await asyncio.Event().wait()
        large = json.dumps({"keys": [issuer.public_key]}) + " " * (256 << 10)
        return web.Response(text=large if fault == "large" else "[")

    if fault == "slow":
        monkeypatch.setattr(issuers, "_TIMEOUT", 0.2)
    if fault in ("issuer", "scheme"):
        issuer.settings = (
            {"issuer": f"{issuer.url}/"} if fault == "issuer" else {"jwks_uri": f"ws{issuer.url[4:]}/keys"}
        )
    else:
        issuer.handlers["/keys"] = keys
    for _ in range(2):
        status, message = await log_in_job(gateway, issuer.token(str(gateway.link), **MAIN))
        assert (status, issuer.url in message) == (503, True)
    assert len(issuer.asked) == len(set(issuer.asked))
    assert "/moved" not in issuer.asked


async def test_people_cannot_log_in_without_a_provider(gateway) -> None:
    assert [(await call(gateway, "oidc", body))[0] for body in (None, PROOF)] == [404, 404]


async def use_provider(gateway: RunningGateway, issuer: SigningIssuer, secret: str = "a b:c") -> dict:
    """Let people log in through `issuer`. Return the claims of its next ID tokens, which the caller may change."""
    claims = {"audience": CLIENT_ID, "nonce": "nonce", "email": "ana@example.com", "email_verified": True}

    async def exchange(request: web.Request) -> web.Response:
        return web.json_response({"id_token": issuer.token(**claims), "access_token": "access"})

    issuer.handlers["/token"] = exchange
    (stored,) = gateway.cluster.store.all(Gateway)
    spec = replace(stored.spec, oidc_issuer=issuer.url, oidc_client_id=CLIENT_ID, oidc_client_secret=secret)
    await gateway.cluster.control.update_object(replace(stored, spec=spec))
    await add_user(gateway, "ana", email="ana@example.com")
    return claims


@pytest.mark.parametrize(
    ("secret", "methods", "in_form", "in_header"),
    [
        ("a b:c", None, None, f"Basic {b64encode(b'pyswarm:a+b%3Ac').decode()}"),
        ("a b:c", ["client_secret_post"], "a b:c", ""),
        ("", None, None, ""),
    ],
)
async def test_secret_is_sent_as_the_provider_wants(gateway, issuer, secret, methods, in_form, in_header) -> None:
    await use_provider(gateway, issuer, secret)
    issuer.settings["token_endpoint_auth_methods_supported"] = methods
    assert (await call(gateway, "oidc", PROOF))[0] == 200
    assert [(form.get("client_secret"), header) for form, header in issuer.posted] == [(in_form, in_header)]
    assert [form.get("client_id") for form, _ in issuer.posted] == [None if in_header else CLIENT_ID]


async def test_admin_names_the_subject_of_a_person_without_a_verified_address(gateway, issuer, pyswarm) -> None:
    add_ben = ("user", "add", "ben", "--grant", "viewer:shop", "--subject", "-b")
    assert "needs a provider" in (await pyswarm.run(*add_ben)).stderr
    claims = await use_provider(gateway, issuer)
    claims.update(sub="id|7", email_verified=False)
    status, refusal = await call(gateway, "oidc", PROOF)
    assert (status, "--subject 'id|7'" in refusal["message"]) == (401, True)
    await pyswarm("user", "update", "ana", "--subject", "id|7")
    assert (await call(gateway, "oidc", PROOF))[1]["User"] == "ana"
    assert "remove the user" in (await pyswarm.run("user", "update", "ana", "--subject", "other")).stderr

    assert "ben logs in at" in (await pyswarm(*add_ben)).stdout
    await pyswarm("user", "update", "ben", "--grant-add", "deployer:shop")
    claims.update(sub="-b", email=None, email_verified=None)
    assert (await call(gateway, "oidc", PROOF))[1]["User"] == "ben"
    assert (await pyswarm("user", "ls", "--format", "{{.Login}}")).stdout.split() == ["id|7", "-b", issuer.url]
    await pyswarm("user", "update", "ben", "--subject", "")
    assert (await call(gateway, "oidc", PROOF))[0] == 401
    moved = await pyswarm("gateway", "enable", "--no-terminal", "--oidc-issuer", f"{issuer.url}/new", "ops.test")
    assert ("ana cannot sign in" in moved.stderr, "ben cannot" in moved.stderr) == (True, False)


async def test_refusal_shows_the_codes_of_the_provider_but_not_its_text(gateway, issuer) -> None:
    async def refuse(request: web.Request) -> web.Response:
        return web.json_response(bodies.pop(), status=400)

    bodies = []
    await use_provider(gateway, issuer, CLIENT_SECRET)
    issuer.handlers["/token"] = refuse
    for body, shown in (
        ({"error": "invalid_grant"}, "(invalid_grant): sign in again"),
        ({"error": "invalid_client", "error_description": f"AADSTS70: {CLIENT_SECRET}"}, "(invalid_client, AADSTS70)"),
        ({"error": CLIENT_SECRET}, "(status 400)"),
        ([], "(status 400)"),
    ):
        bodies.append(body)
        status, refusal = await call(gateway, "oidc", PROOF)
        assert (status, shown in refusal["message"], CLIENT_SECRET in refusal["message"]) == (401, True, False)


async def test_tokens_of_people_and_jobs_cannot_be_mixed_up(gateway, issuer) -> None:
    claims = await use_provider(gateway, issuer)
    assert "only the audience" in (await log_in_job(gateway, issuer.token(CLIENT_ID, **MAIN)))[1]
    claims["audience"] = str(gateway.link)
    assert "only the audience" in (await call(gateway, "oidc", PROOF))[1]["message"]


async def test_info_about_another_account_is_ignored(gateway, issuer) -> None:
    async def info(request: web.Request) -> web.Response:
        return web.json_response({"sub": "other", "email": "ana@example.com", "email_verified": True})

    (await use_provider(gateway, issuer)).pop("email_verified")
    issuer.settings["userinfo_endpoint"], issuer.handlers["/info"] = f"{issuer.url}/info", info
    assert (await call(gateway, "oidc", PROOF))[0] == 401
    assert "/info" in issuer.asked


async def test_browser_is_not_sent_to_a_script(gateway, issuer) -> None:
    await use_provider(gateway, issuer)
    issuer.settings["authorization_endpoint"] = "javascript:alert(1)"
    assert (await call(gateway, "oidc"))[0] == 503


async def test_person_signs_in_at_a_real_provider(node, cluster) -> None:
    async with provider() as site, gateway_for(node, **site.settings) as gateway:
        site.register(f"{gateway.link}/callback")
        await gateway.add_team("shop")
        await add_user(gateway, "ana", email="Ana@example.com")
        await add_user(gateway, "ben", email="unverified@example.com")
        _, offer = await call(gateway, "oidc")

        async def refusal(body: dict[str, str]) -> str:
            status, error = await call(gateway, "oidc", body)
            assert status == 401
            return error["message"]

        with capture_logs() as logs:
            status, login = await call(gateway, "oidc", used := await site.sign_in(offer, "ana@example.com", "first"))
            assert (status, login["User"], hours_left(login)) == (200, "ana", 12)
            session = await gateway.session(replace(gateway.link, secret=login["Token"]))
            assert (await (await session.get("/pyswarm/me")).json())["Teams"][0]["Role"] == "deployer"
            renamed = await site.sign_in(offer, "ana@new.example.com", "first")
            assert (await call(gateway, "oidc", renamed))[1]["User"] == "ana"

            assert "refused the code" in await refusal(used)
            assert "another account" in await refusal(await site.sign_in(offer, "ana@example.com", "second"))
            assert "no user has the address" in await refusal(await site.sign_in(offer, "eve@example.com"))
            assert "is verified" in await refusal(await site.sign_in(offer, "unverified@example.com"))
            for key, reason in (("Nonce", "another login"), ("Verifier", "refused the code")):
                assert reason in await refusal({**await site.sign_in(offer, "ana@example.com", "first"), key: "x" * 43})
        lines = [(line["user"], line["object"], line["result"]) for line in logs if line["event"] == "audit"]
        assert (len(lines), lines[0], lines[4]) == (
            8,
            ("ana", "ana@example.com", "ok"),
            ("", "eve@example.com", "refused"),
        )
        assert not any(secret in repr(logs) for secret in (login["Token"], CLIENT_SECRET, used["Code"]))


@pytest.mark.nightly
async def test_person_signs_in_with_a_browser(node, cluster) -> None:
    async with (
        provider() as site,
        gateway_for(node, **site.settings) as gateway,
        start_browser("--no-proxy-server", f"--host-resolver-rules=MAP {HOST} 127.0.0.1") as browser,
    ):
        site.register(f"{gateway.link}/callback")
        await gateway.add_team("shop")
        await add_user(gateway, "ana", email="ana@example.com")
        for email, shown in (
            ("eve@example.com", "no user has the address"),
            ("ana@example.com", "Your teams have no service yet"),
        ):
            async with visit(browser, ignore_https_errors=True) as tab:
                await tab.page.goto(str(gateway.link))
                await tab.page.get_by_role("button", name="Log in with 127.0.0.1").click()
                await tab.page.get_by_label("E-mail").fill(email)
                await tab.page.get_by_role("button", name="Sign in").click()
                await tab.shows(shown)
                assert "code=" not in tab.page.url
        assert len(cluster.store.named(User, "ana").tokens) == 1
