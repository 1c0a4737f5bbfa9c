"""Responses for team users neither leak through reports of nodes, nor mislead because the view lacks objects."""

import asyncio
import hashlib
import json
from base64 import urlsafe_b64encode
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from core.model import Overload, Quota, Secret, SecretSpec, Shortage
from manager.teams.visible import Visible
from proto.streams_pb2 import ContainerFacts, EngineResponse, StreamFrame
from pyswarm.dashboard.views.reasons import marked_up
from tests.api.gateway.calls import call
from tests.support.gateway import RunningGateway
from tests.support.memory.volume_agents import run_database
from tests.support.memory.volume_cluster import mount


def service(name: str, image: str = "busybox", **container) -> dict:
    task = {"ContainerSpec": {"Image": image, **container}, "Networks": [{"Target": "shop_net"}]}
    return {"Name": name, "Labels": {"com.docker.stack.namespace": "shop"}, "TaskTemplate": task}


class Node:
    """Stands for the streams to nodes, and always sends the same response."""

    def __init__(self, frame: StreamFrame, body: object = None) -> None:
        self._frame, self._body = frame, body

    @asynccontextmanager
    async def open(self, node_id, request):
        yield self

    async def receive(self) -> StreamFrame:
        return StreamFrame.FromString(self._frame.SerializeToString())

    async def data(self):
        yield json.dumps(self._body).encode()


@pytest.fixture
async def ana(gateway: RunningGateway):
    session = await gateway.session(await gateway.add_user("ana", "deployer:shop"))
    assert (await call(session, "POST", "/networks/create", {"Name": "shop_net", "Driver": "overlay"}))[0] == 201
    assert (await call(session, "POST", "/services/create", service("shop_web")))[0] == 201
    return session


async def test_only_deployers_see_the_command_of_a_health_check(gateway: RunningGateway, ana, node) -> None:
    facts = ContainerFacts(is_running=True, health_test=["CMD", "echo", "private"], failed_checks=1)
    node.streams = lambda: Node(StreamFrame(facts=facts))
    viewer = await gateway.session(await gateway.add_user("bo", "viewer:shop"))
    assert "echo private" in (await call(ana, "GET", "/pyswarm/findings"))[1]
    assert "health check: (hidden)" in (await call(viewer, "GET", "/pyswarm/findings"))[1]


async def test_container_lacks_the_options_of_its_log_driver(ana, node) -> None:
    described = {"Id": "c", "HostConfig": {"LogConfig": {"Type": "splunk", "Config": {"splunk-token": "t"}}}}
    node.streams = lambda: Node(StreamFrame(response=EngineResponse(status=200)), described)
    shown = json.loads((await call(ana, "GET", "/containers/shop_web.1/json"))[1])
    assert shown["HostConfig"]["LogConfig"] == {"Type": "splunk", "Config": {}}


async def test_release_quotes_no_report_of_a_node(gateway: RunningGateway, ana, session) -> None:
    (node,) = gateway.cluster.nodes.values()
    description = replace(node.description, daemon_errors=("volume blog_data failed",))
    await gateway.cluster.write(lambda tx: tx.change(node, description=description))
    spec = service("shop_new") | {"Mode": {"Replicated": {"Replicas": 2}}}
    spec["TaskTemplate"]["Placement"] = {"MaxReplicas": 1}
    await call(ana, "POST", "/pyswarm/stacks/shop/releases", {"Services": [{"Spec": spec}]})
    assert "blog_data" in (await call(session, "GET", "http://d/pyswarm/stacks/shop/releases/1"))[1]
    status, text = await call(ana, "GET", "/pyswarm/stacks/shop/releases/1")
    assert (status, "blog_data" in text) == (200, False)


async def test_pressure_names_no_service_outside_the_team(gateway: RunningGateway, ana, session) -> None:
    await gateway.cluster.run("billing")
    hungry = gateway.cluster.store.service_by_name("billing")
    (node,) = gateway.cluster.store.nodes()
    overloads = (Overload(Shortage.MEMORY, hungry.id, 3, 4),)
    description = replace(node.description, shortages=(Shortage.MEMORY,), overloads=overloads)
    await gateway.cluster.write(lambda tx: tx.change(node, description=description))
    assert "billing has taken 75 %" in (await call(session, "GET", "http://d/pyswarm/findings"))[1]
    _, text = await call(ana, "GET", "/pyswarm/findings")
    assert "lacks memory" in text
    assert "billing" not in text


async def test_foreign_name_in_a_body_is_refused_before_other_checks(gateway: RunningGateway, ana) -> None:
    version = gateway.cluster.store.service_by_name("shop_web").meta.version
    for path, body in (
        (f"/services/shop_web/update?version={version}", service("blog_x", "pyswarm.invalid/blog/web:v1")),
        ("/pyswarm/services/check", [service("blog_x")]),
        ("/pyswarm/networks/check", {"Name": "blog_x", "Driver": "overlay"}),
    ):
        assert "none of your teams" in (await call(ana, "POST", path, body))[1], path


async def test_deployer_gets_the_same_advice_as_an_admin(gateway, ana, session, pyswarm) -> None:
    await pyswarm("router", "update", "--image", "haproxy:3")
    await pyswarm("secret", "create", "restic", "-", stdin="RESTIC_PASSWORD=x\n")
    await pyswarm("volume", "target", "create", "--secret", "restic", "offsite", "s3:https://host.test/b")
    await pyswarm("team", "update", "shop", "--allow", "backup:offsite")
    deployer = await gateway.session(await gateway.add_user("bo", "deployer:shop"))  # the update closes ana's session
    options = {"Labels": {"pyswarm.volume.backup": "offsite"}}
    spec = service("shop_db", Mounts=[{"Type": "volume", "Source": "shop_v", "Target": "/v", "VolumeOptions": options}])
    await pyswarm("service", "update", "--detach", "--route-add", "shop.test:80", "shop_web")
    for method, path, body in (("POST", "/pyswarm/services/volumes", spec), ("GET", "/pyswarm/findings", None)):
        path += '?filters={"stack":["shop"]}'
        assert await call(deployer, method, path, body) == await call(session, method, f"http://d{path}", body)


async def test_hazards_name_nothing_of_other_teams(gateway: RunningGateway, ana, session) -> None:
    await run_database(gateway.cluster, mount())
    proposal = {"Removed": ["db"], "RemovedNode": "w1", "Volumes": [{"Name": "data", "Action": "remove"}]}
    assert "volume data on w1" in (await call(session, "POST", "http://d/pyswarm/hazards", proposal))[1]
    status, text = await call(ana, "POST", "/pyswarm/hazards", proposal)
    assert (status, json.loads(text)) == (200, [])


async def test_audit_names_the_object_that_a_prefix_means_to_the_user(gateway: RunningGateway, ana, pyswarm) -> None:
    for key, name in (("a1", "shop_key"), ("a2", "blog_key")):
        secret = Secret(key * 12 + "0", spec=SecretSpec(name, data=b"x"))
        await gateway.cluster.write(lambda tx, secret=secret: tx.create(secret))
    assert (await call(ana, "DELETE", "/secrets/a"))[0] == 204
    assert (await pyswarm("audit", "--user", "ana", "--format", "{{.Object}}")).lines[-1] == "shop_key"


async def test_streams_copy_no_state(gateway: RunningGateway, ana, pyswarm, monkeypatch) -> None:
    async with ana.get("/pyswarm/watch?follow=1") as response:
        while b"Complete" not in await response.content.readline():
            pass
        monkeypatch.delattr(Visible, "view")
        await pyswarm("secret", "create", "shop_key", "-", stdin="x")
        assert b"secret" in await response.content.readline()


async def test_parallel_uploads_share_the_limit(gateway: RunningGateway) -> None:
    await gateway.add_team("small", quota=Quota(image_bytes=1000))
    session = await gateway.session(await gateway.add_user("bo", "deployer:small"))

    async def upload(data: bytes) -> int:
        async def slowly():
            yield data[:1]
            await asyncio.sleep(0.5)
            yield data[1:]

        async with session.put(f"/pyswarm/blobs/sha256:{hashlib.sha256(data).hexdigest()}", data=slowly()) as response:
            return response.status

    assert sorted(await asyncio.gather(*(upload(bytes([n]) * 900) for n in range(3)))) == [201, 413, 413]


@pytest.mark.parametrize(
    ("image", "is_kept"), [("reg.test:5000/shop/web:2", True), ("reg.test:5000/blog/web:1", False)]
)
@pytest.mark.parametrize("as_release", [False, True])
async def test_admins_credentials_stay_with_their_repository(
    gateway, ana, session, image: str, is_kept: bool, as_release: bool
) -> None:
    headers = {"X-Registry-Auth": urlsafe_b64encode(b'{"username": "u", "password": "p"}').decode()}
    await session.post("http://d/services/create", json=service("shop_a", "reg.test:5000/shop/web:1"), headers=headers)
    stored, spec = gateway.cluster.store.service_by_name, service("shop_a", image)
    update = f"/services/shop_a/update?version={stored('shop_a').meta.version}", spec
    await call(
        ana, "POST", *(("/pyswarm/stacks/shop/releases", {"Services": [{"Spec": spec}]}) if as_release else update)
    )
    container = stored("shop_a").spec.task.container
    assert (container.image, bool(container.registry_auth)) == (image, is_kept)


async def test_routers_problem_names_no_foreign_service(gateway: RunningGateway, ana, pyswarm) -> None:
    await pyswarm("service", "create", "--detach", "--name", "hidden", "--publish", "80:80", "busybox")
    await call(ana, "POST", "/services/create", service("shop_b"))
    stored = gateway.cluster.store.service_by_name("shop_b")
    labels = {**stored.spec.labels, "pyswarm.route.1.host": "shop.test", "pyswarm.route.1.port": "80"}
    # The API refuses a route while another service has the router's port, except within a release.
    await gateway.cluster.write(lambda tx: tx.change(stored, spec=replace(stored.spec, labels=labels)))
    for path in ("/pyswarm/routes", "/pyswarm/findings", "/pyswarm/services/shop_b/explain"):
        text = (await call(ana, "GET", path))[1]
        assert ("the router has a problem" in text, "hidden" in text) == (True, False), path
    assert "hidden" in (await pyswarm.run("router", "inspect")).stdout


async def test_advice_quotes_a_deployers_constraint(ana) -> None:
    spec = service("shop_b")
    spec["TaskTemplate"]["Placement"] = {"Constraints": ["node.labels.disk==$(id)"]}
    await call(ana, "POST", "/services/create", spec)
    assert "--label-add 'disk=$(id)' vm" in (await call(ana, "GET", "/pyswarm/services/shop_b/explain"))[1]
    assert "spans" not in marked_up("it needs `pyswarm version; id`")
