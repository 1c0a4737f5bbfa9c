"""A read in a batch gets the same response, and the same line in the audit trail, as a request of its own."""

import json
import zlib

import aiohttp
import pytest

from pyswarm.client.reads import Read, batch_of
from tests.api.gateway.calls import call
from tests.support.gateway import RunningGateway, audit_lines

BATCH = "/pyswarm/batch"


def spec(name: str, **container: object) -> dict:
    stack, _, _ = name.partition("_")
    task = {"ContainerSpec": {"Image": "busybox", **container}, "Networks": [{"Target": f"{stack}_net"}]}
    return {"Name": name, "Labels": {"com.docker.stack.namespace": stack}, "TaskTemplate": task}


def reads_about(stack: str) -> list[Read]:
    own = spec(f"{stack}_web")
    return [
        Read("/services"),
        Read("/secrets"),
        Read("/pyswarm/findings"),
        Read(f"/pyswarm/services/{stack}_web/findings"),
        Read(f"/pyswarm/stacks/{stack}/env"),
        Read(f"/pyswarm/stacks/{stack}/releases"),
        Read(f"/pyswarm/stacks/{stack}/releases", {"dryRun": True}, {}),
        Read(f"/pyswarm/stacks/{stack}/policy", {"intent": "deploy"}, {"Services": [own]}),
        Read(f"/pyswarm/secrets/{stack}_key/compare", body={"Data": "eA=="}),
        Read("/pyswarm/services/check", body=[own]),
        Read("/pyswarm/services/check", body=[spec(f"{stack}_web", Env=["\ud800"])]),
        Read("/pyswarm/services/volumes", body=own),
        Read("/pyswarm/hazards", body={"Services": [own]}),
    ]


async def alone(session: aiohttp.ClientSession, read: Read) -> tuple[int, str]:
    (item,) = batch_of([read], "", False)["Reads"]
    return await call(session, "GET" if read.body is None else "POST", item["Path"], read.body)


async def together(session: aiohttp.ClientSession, reads: list[Read], is_guarded: bool = False) -> list:
    status, text = await call(session, "POST", BATCH, batch_of(reads, "/v1.44", is_guarded))
    assert status == 200, text
    return [item and (item["Status"], item["Body"]) for item in json.loads(text)]


@pytest.mark.parametrize("grant", ["viewer:shop", "deployer:shop", "admin"])
async def test_reads_follow_the_rules_of_their_routes(gateway: RunningGateway, node, grant: str) -> None:
    admin = await gateway.session(await gateway.add_user("boss", "admin"))
    for stack in ("shop", "blog"):
        await call(admin, "POST", "/networks/create", {"Name": f"{stack}_net", "Driver": "overlay"})
        assert (await call(admin, "POST", "/services/create", spec(f"{stack}_web")))[0] == 201
        assert (await call(admin, "POST", "/secrets/create", {"Name": f"{stack}_key", "Data": "eA=="}))[0] == 201
    user = await gateway.session(await gateway.add_user("ana", grant))
    reads = [*reads_about("shop"), *reads_about("blog")]

    start = len(audit_lines(node))
    expected = [await alone(user, read) for read in reads]
    refusals = audit_lines(node)[start:]
    assert await together(user, reads) == expected
    assert sorted(audit_lines(node)[start + len(refusals) :]) == sorted(refusals)
    assert bool(refusals) == (grant != "admin")
    assert ("blog_web" in expected[0][1]) == (grant == "admin")


async def test_refused_guard_leaves_out_the_other_reads(gateway: RunningGateway, node) -> None:
    user = await gateway.session(await gateway.add_user("ana", "deployer:shop"))
    await call(user, "POST", "/networks/create", {"Name": "shop_net", "Driver": "overlay"})
    check = Read("/pyswarm/services/check", body=[spec("blog_web")])
    for services, is_refused in (
        ([spec("shop_web", CapabilityAdd=["CAP_SYS_ADMIN"])], True),
        ([spec("shop_web")], False),
    ):
        policy = Read("/pyswarm/stacks/shop/policy", {"intent": "deploy"}, {"Services": services})
        start = len(audit_lines(node))
        (status, _), checked = await together(user, [policy, check], is_guarded=True)
        assert (status, checked is None) == (200, is_refused)
        assert len(audit_lines(node)) == start + 1


@pytest.mark.parametrize(
    "read",
    [
        Read("/services/create", body=spec("web")),
        Read("/pyswarm/stacks/shop/releases", body={"Services": [{"Spec": spec("shop_web")}]}),
        Read("/pyswarm/stacks/shop/releases", {"dryRun": False}, {"Services": [{"Spec": spec("shop_web")}]}),
        Read("/pyswarm/stacks/shop/env", {"dryRun": True}, {"Set": {"A": "b"}}),
        Read("/events"),
        Read("/swarm/unlockkey"),
        Read(BATCH, body={"Reads": [{"Path": "/services"}]}),
    ],
)
async def test_batch_refuses_changes_and_streams(cluster, session, read: Read) -> None:
    index = cluster.store.index
    status, text = await call(session, "POST", f"http://daemon{BATCH}", batch_of([Read("/swarm"), read], "", False))
    assert (status, "send it alone" in text, cluster.store.index) == (400, True, index)


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ({}, 400),
        ({"Reads": [{"Path": "/swarm"}] * 2001}, 400),
        ({"Reads": [{"Path": "swarm"}]}, 400),
        ({"Reads": [{"Path": "/swarm?a=ä"}]}, 400),
        ({"Reads": [{"Path": "/swarm", "RegistryAuth": "a\nb"}]}, 400),
        ({"Reads": [{"Path": "/pyswarm/services/check", "Body": [{"$Spec": 0}]}]}, 400),
        ({"Specs": ["x" * 100_000], "Reads": [{"Path": "/pyswarm/hazards", "Body": [{"$Spec": 0}] * 700}]}, 413),
    ],
)
async def test_invalid_batch_is_refused(cluster, session, body: dict, expected: int) -> None:
    assert (await call(session, "POST", f"http://daemon{BATCH}", body))[0] == expected


async def test_compressed_body_is_checked_and_limited(cluster, session) -> None:
    valid = json.dumps({"Reads": [{"Path": "/swarm"}]}).encode()
    for data, expected in (zlib.compress(valid), 200), (valid, 400), (zlib.compress(valid + b" " * (65 << 20)), 413):
        async with session.post(
            f"http://daemon{BATCH}", data=data, headers={"Content-Encoding": "deflate"}
        ) as response:
            assert response.status == expected


async def test_reads_keep_their_limits_and_long_lists(gateway: RunningGateway, monkeypatch) -> None:
    admin = await gateway.session(await gateway.add_user("boss", "admin"))
    for name in ("one", "two", "three"):
        await gateway.cluster.run(name)
    monkeypatch.setattr("pyswarm.daemon.http.response._BATCH", 2)
    large = Read("/pyswarm/services/volumes", body=spec("web", Env=["A=" + "x" * 2_000_000]))
    listed, (status, _) = await together(admin, [Read("/services"), large])
    assert (listed, status) == (await alone(admin, Read("/services")), 413)

    monkeypatch.setattr("pyswarm.daemon.api.handlers.batch.MOST_BYTES", 10)
    assert await together(admin, [Read("/services")] * 2, is_guarded=True) == [listed, None]


async def test_login_replaces_the_ping(gateway: RunningGateway, laptop, monkeypatch) -> None:
    command = await laptop(await gateway.add_user("ana", "deployer:shop"))
    monkeypatch.setattr("pyswarm.daemon.api.handlers.system.GREETING", {})  # the command would refuse such a ping
    await command("status")


async def test_login_at_an_older_daemon_ends_the_command(gateway: RunningGateway, laptop, monkeypatch) -> None:
    command = await laptop(await gateway.add_user("ana", "deployer:shop"))
    monkeypatch.setattr("pyswarm.daemon.access.logins.GREETING", {"Server": "pyswarm"})
    refused = await command.run("status")
    assert refused.exit == 1
    assert "runs a version of pyswarm, which is older than this command. Nothing was changed" in refused.stderr
    await command("version")
