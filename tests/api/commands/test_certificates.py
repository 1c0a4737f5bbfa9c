"""`pyswarm cert`, and own certificates in secrets and stacks."""

import asyncio
import json
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import aiohttp
import pytest

from core.model import Certificate, PendingOrder, Secret
from core.model.certificates import INTERNAL
from manager.routing.certificates.choice import certificate_for
from manager.routing.certificates.internal import InternalIssuer
from manager.routing.certificates.issuing import IssuingLoop
from manager.streams.watch import Selector
from pyswarm.daemon.metrics.routes import certificate_metrics
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.data.own_certificates import OwnAuthority
from tests.support.memory.memory_cluster import HOUR, START, MemoryCluster
from tests.support.waiting import eventually

AUTHORITY = OwnAuthority(START)
HOST = "shop.example.com"
FIRST, SECOND = AUTHORITY.issue(HOST), AUTHORITY.issue(HOST, days=(-1, 200))
CREATE = ("service", "create", "-d", "--no-resolve-image", "--name", "web", "--route")


@pytest.fixture(autouse=True)
async def issuing(cluster: MemoryCluster) -> AsyncIterator[None]:
    issuers = {INTERNAL: InternalIssuer(cluster.store, cluster.clock)}
    task = asyncio.create_task(IssuingLoop(cluster.store, cluster.replicator, cluster.clock, issuers).run())
    yield
    task.cancel()


async def refusal(pyswarm: PyswarmCli, *arguments: str, stdin: bytes = b"") -> str:
    result = await pyswarm.run(*arguments, stdin=stdin.decode())
    assert result.exit != 0, result.stdout
    return result.stderr


def served(cluster: MemoryCluster, tls: str, host: str = HOST) -> bytes:
    certificate = certificate_for(cluster.store, host, tls).certificate
    return certificate.chain if certificate else b""


async def test_root_is_stable_and_signs_renewals(pyswarm: PyswarmCli, cluster: MemoryCluster):
    root = (await pyswarm("cert", "root")).stdout
    assert root.startswith("-----BEGIN CERTIFICATE-----\n")
    await pyswarm(*CREATE, "host=a.test,port=80", "busybox")
    first = await eventually("it is issued", lambda: served(cluster, "internal", "a.test"))
    listed = await pyswarm("cert", "ls", "--format", "{{.Name}} {{.Issuer}} {{.State}} {{.UsedBy}}")
    assert listed.stdout == "@root internal valid -\na.test internal valid web\n"
    assert "a.test: valid until" in (await pyswarm("cert", "renew", "a.test")).stdout
    assert served(cluster, "internal", "a.test") != first
    assert "Signed by:    CN=pyswarm internal CA" in (await pyswarm("cert", "inspect", "--pretty", "a.test")).stdout
    history = (await pyswarm("service", "history", "--since", "1", "web")).stdout
    assert "a.test was issued, valid until" in history
    assert "a.test was renewed, valid until" in history
    assert "a route uses the certificate" in await refusal(pyswarm, "cert", "rm", "a.test")
    assert "remove its routes first" in await refusal(pyswarm, "cert", "rm", "@root")
    assert "certificate b.test not found" in await refusal(pyswarm, "cert", "renew", "b.test")
    await pyswarm("service", "rm", "web")
    assert (await pyswarm("cert", "root")).stdout == root
    await pyswarm("cert", "rm", "@root")
    assert (await pyswarm("cert", "root")).stdout != root


async def test_own_certificate_is_checked_and_replaced_without_a_restart(pyswarm: PyswarmCli, cluster: MemoryCluster):
    route = f"host={HOST},port=80,tls=secret:shop"
    assert "pyswarm secret create shop FILE" in await refusal(pyswarm, *CREATE, route, "busybox")
    await pyswarm("secret", "create", "shop", "-", stdin=(FIRST.chain + SECOND.key).decode())
    assert "does not match" in await refusal(pyswarm, *CREATE, route, "busybox")
    await pyswarm("secret", "update", "shop", "-", stdin=FIRST.both.decode())
    assert f"not valid for www.{HOST}" in await refusal(pyswarm, *CREATE, f"{route},redirect=www", "busybox")
    assert not cluster.services
    await pyswarm(*CREATE, route, "busybox")
    tasks = list(cluster.store.tasks())
    for data, message in (
        (SECOND.chain + FIRST.key, "does not match"),
        (AUTHORITY.issue("other.example.com").both, f"not valid for {HOST}"),
        (AUTHORITY.issue(HOST, days=(-9, -1)).both, "expired"),
    ):
        assert message in await refusal(pyswarm, "secret", "update", "shop", "-", stdin=data)
    assert served(cluster, "secret:shop") == FIRST.chain
    await pyswarm("secret", "update", "shop", "-", stdin=SECOND.both.decode())
    assert (served(cluster, "secret:shop"), list(cluster.store.tasks())) == (SECOND.chain, tasks)
    assert f"web, as the certificate of {HOST}" in await refusal(pyswarm, "secret", "rm", "shop")
    assert "your own certificate" in await refusal(pyswarm, "cert", "renew", "secret:shop")
    assert "secret:shop is your own certificate" in await refusal(pyswarm, "cert", "renew", HOST)
    assert (await pyswarm("cert", "inspect", "--format", "{{.Name}}", HOST)).stdout == "secret:shop\n"
    assert (await pyswarm("cert", "ls")).lines[1].split()[:2] == ["secret:shop", HOST]
    cluster.clock.advance(300 * 24 * HOUR)
    await pyswarm("service", "scale", "-d", "web=2")
    assert (await pyswarm("cert", "ls", "--format", "{{.State}}")).stdout == "expired\n"
    samples = [each for metric in certificate_metrics(cluster.store, cluster.clock.now()) for each in metric.samples]
    assert [each.value for each in samples] == [(START + 200 * 24 * HOUR) // 10**9, 1, 0]


async def test_two_secrets_are_replaced_one_after_the_other(pyswarm: PyswarmCli, cluster: MemoryCluster):
    for name, data in (("chain", FIRST.chain), ("key", FIRST.key)):
        await pyswarm("secret", "create", name, "-", stdin=data.decode())
    await pyswarm(*CREATE, f"host={HOST},port=80,tls=secret:chain+key", "busybox")
    other = AUTHORITY.issue("other.example.com").chain
    assert f"not valid for {HOST}" in await refusal(pyswarm, "secret", "update", "chain", "-", stdin=other)
    await pyswarm("secret", "update", "chain", "-", stdin=SECOND.chain.decode())
    assert served(cluster, "secret:chain+key") == FIRST.chain
    assert "served until both secrets are updated" in (await pyswarm("cert", "ls")).stderr
    await pyswarm("secret", "update", "key", "-", stdin=SECOND.key.decode())
    assert served(cluster, "secret:chain+key") == SECOND.chain
    assert not (await pyswarm("cert", "ls")).stderr


async def test_stack_sends_checks_and_rotates_its_files(pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path):
    def write(chain: bytes, key: bytes, host: str = HOST) -> tuple[str, ...]:
        web = {"image": "busybox", "x-routes": [{"host": host, "port": 80, "tls": "secret:chain+key"}]}
        secrets = {"chain": {"file": "fullchain.pem"}, "key": {"file": "privkey.pem"}}
        (tmp_path / "compose.yml").write_text(json.dumps({"services": {"web": web}, "secrets": secrets}))
        (tmp_path / "fullchain.pem").write_bytes(chain)
        (tmp_path / "privkey.pem").write_bytes(key)
        return "stack", "deploy", "-d", "--resolve-image", "never", "-c", str(tmp_path / "compose.yml"), "shop"

    tls, index = "secret:shop_chain+shop_key", cluster.store.index
    assert "does not match" in await refusal(pyswarm, *write(FIRST.chain, SECOND.key))
    assert cluster.store.index == index
    await pyswarm(*write(FIRST.chain, FIRST.key))
    tasks, index = list(cluster.store.tasks()), cluster.store.index
    assert "does not match" in await refusal(pyswarm, *write(SECOND.chain, FIRST.key))
    assert cluster.store.index == index
    await pyswarm(*write(SECOND.chain, SECOND.key))
    assert (served(cluster, tls), list(cluster.store.tasks())) == (SECOND.chain, tasks)
    renamed = AUTHORITY.issue("store.example.com")
    await pyswarm(*write(renamed.chain, renamed.key, "store.example.com"))
    assert served(cluster, tls, "store.example.com") == renamed.chain
    await pyswarm("stack", "rm", "-d", "shop")
    assert cluster.store.all(Certificate) == cluster.store.all(Secret) == []


async def test_private_keys_are_only_in_the_store(
    pyswarm: PyswarmCli, cluster: MemoryCluster, session: aiohttp.ClientSession, after_all_events: int, capsys
):
    await pyswarm("secret", "create", "shop", "-", stdin=FIRST.both.decode())
    await pyswarm(*CREATE, f"host={HOST},port=80,tls=secret:shop", "--route", "host=a.test,port=80", "busybox")
    await eventually("it is issued", lambda: served(cluster, "internal", "a.test"))
    order = PendingOrder("https://ca.test/order", SECOND.key)
    await cluster.write(lambda tx: tx.update(replace(tx.named(Certificate, "a.test"), order=order)))
    stored = cluster.store.all(Certificate)
    paths = ["certificates", *(f"certificates/{item.id}" for item in stored), "watch"]
    paths = [f"pyswarm/{path}" for path in (*paths, "services/web/history?since=1", "services/web/findings")]
    texts = [repr(stored), "".join(capsys.readouterr())]
    assert "a certificate was issued" in texts[1]
    for path in (*paths, f"events?since=1&until={after_all_events}"):
        async with session.get(f"http://docker/{path}", raise_for_status=True) as response:
            texts.append(await response.text())
    assert '"Type":"certificate"' in texts[-1]
    lines = [key.splitlines()[2] for key in (SECOND.key, *(item.key for item in stored))]
    assert [text for text in texts if "PRIVATE KEY" in text or any(line.decode() in text for line in lines)] == []
    changes, _ = await cluster.control.changes_since([Selector(kinds=frozenset({Certificate}))], 0)
    watched = [item for entry in changes for event in entry.events for item in (event.object, event.old) if item]
    for item in (*watched, *await cluster.control.list_objects(Certificate, {})):
        assert (item.key, item.order.key if item.order else b"") == (b"", b"")
    assert watched


async def test_certificate_without_its_intermediate_gets_a_warning(pyswarm: PyswarmCli, cluster: MemoryCluster):
    await pyswarm("secret", "create", "own", "-", stdin=(FIRST.leaf + FIRST.key).decode())
    await pyswarm(*CREATE, f"host={HOST},port=80,tls=secret:own", "busybox")
    await eventually("it is served", lambda: served(cluster, "secret:own"))
    assert "append the certificate of 'CN=Intermediate' to secret:own" in (await pyswarm("route", "ls")).stderr
    assert "no intermediate" in (await pyswarm("cert", "ls")).stdout
    await pyswarm("secret", "update", "own", "-", stdin=FIRST.both.decode())
    await eventually("the chain is served", lambda: served(cluster, "secret:own") == FIRST.chain)
    assert "intermediate" not in (await pyswarm("route", "ls")).stderr
