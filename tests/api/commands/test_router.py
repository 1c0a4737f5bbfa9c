"""`pyswarm router`, its HTTP routes, and what other commands do with the router's service."""

import json
from dataclasses import fields, replace
from typing import Any

import pytest

from core.model import AcmeAccount, AcmeSettings, Router, RouterSpec
from core.settings.routes import ROUTER_NAME
from manager.routing.settings import change_router, router_of, router_service
from manager.state.store import Event
from manager.streams.watch import Selector
from tests.support.memory.memory_cluster import MemoryCluster

UPDATE = "http://node/pyswarm/router/update"
ROUTE = ("--label", "pyswarm.route.1.host=a.test", "--label", "pyswarm.route.1.port=80")


@pytest.fixture
async def routed(cluster: MemoryCluster, docker) -> MemoryCluster:
    """A cluster whose router runs."""
    await cluster.write(lambda tx: change_router(tx, spec=RouterSpec(image="haproxy:3")))
    await docker("service", "create", "-d", "--no-resolve-image", "--name", "web", *ROUTE, "busybox")
    return cluster


async def test_each_flag_changes_only_its_settings(pyswarm, cluster):
    pretty = (await pyswarm("router", "inspect", "--pretty")).lines
    assert pretty[:3] == ["Service: none, because no service has a route", "HTTP port: 80", "HTTPS port: 443"]
    wanted = RouterSpec()
    changes: list[tuple[str, dict[str, Any]]] = [
        ("--http-port 8080 --https-port 8443 --global", {"http_port": 8080, "https_port": 8443, "is_global": True}),
        (
            "--no-tls --trusted-proxy 10.0.0.1,10.1.0.0/16 --trusted-proxy FD00::/8",
            {"tls": False, "trusted_proxies": ("10.0.0.1/32", "10.1.0.0/16", "fd00::/8")},
        ),
        ("--proxy-protocol-from 10.0.0.1", {"proxy_protocol_from": ("10.0.0.1/32",), "skips_nodes": True}),
        ("--proxy-protocol-from none", {"proxy_protocol_from": ()}),
        ("--access-log", {"access_log": True}),
        ("--replicas 2 --image haproxy:3", {"replicas": 2, "is_global": False, "image": "haproxy:3"}),
        (
            "--tls --trusted-proxy none --replicas auto --default-image",
            {"tls": True, "trusted_proxies": (), "replicas": 0, "image": ""},
        ),
    ]
    changes.append(("--no-access-log", {"access_log": False}))
    for flags, values in changes:
        assert (await pyswarm("router", "update", *flags.split())).lines == ["Router updated."]
        wanted = replace(wanted, **values)
        assert router_of(cluster.store).spec == wanted
    assert (await pyswarm("router", "inspect", "-f", "{{.Spec.HTTPPort}}")).lines == ["8080"]


@pytest.mark.parametrize(
    ("body", "error"),
    [
        ({"HTTPPort": 0}, "use a number from 1 to 65535"),
        ({"HTTPPort": "80"}, "HTTPPort must be a whole number"),
        ({"HTTPPort": 443}, "cannot share port 443"),
        ({"HTTPSPort": 7947}, "used by pyswarm itself"),
        ({"TrustedProxies": ["10.0.0.1/8"]}, "without host bits"),
        ({"TrustedProxies": ["fe80::1%\nlisten x"]}, "invalid trusted proxy"),
        ({"TrustedProxies": ["10.0.0.1"] * 101}, "at most 100"),
        ({"ProxyProtocolFrom": ["lb.example.com"]}, "invalid load balancer"),
        ({"Image": "two words"}, "invalid image"),
        ({"Image": "pyswarm.invalid/missing"}, "not found in the cluster"),
        ({"Image": "haproxy:3", "RenewImage": True}, "not the default one"),
        ({"Replicas": 2, "Global": True}, "set only one"),
        ({"Replicas": 10**9}, "invalid replicas"),
        ({"SSL": False}, "SSL is not a key"),
        ({"ACME": {"Directory": "directory"}}, "directory"),
        ([], "must be a JSON object"),
    ],
)
async def test_bad_settings_change_nothing(session, cluster, body, error):
    async with session.post(UPDATE, json=body) as response:
        assert (response.status, error in (await response.json())["message"]) == (400, True), await response.text()
    assert router_of(cluster.store).meta.version == 0


async def test_response_has_every_setting_and_no_key(session, pyswarm, cluster, after_all_events):
    account = AcmeAccount("https://ca.test/dir", b"SECRET", "https://ca.test/1", "thumbprint")
    await cluster.write(lambda tx: change_router(tx, acme_account=account))
    async with session.post(UPDATE, json={"HTTPPort": 81}) as response:
        router = await response.json()
    shown = [*router["Spec"], router["ProxyProtocolSkipsNodes"]]  # no request can set the last one
    assert (len(shown), len(router["Spec"]["ACME"])) == (len(fields(RouterSpec)), len(fields(AcmeSettings)))
    assert router["ACMEAccount"]["URL"] == account.url
    events = await pyswarm("events", "--since", "0", "--until", str(after_all_events), "--filter", "type=router")
    assert "http-port.new=81, http-port.old=80" in events.lines[-1]
    changes, _ = await cluster.control.changes_since([Selector()], 0)
    watched = [item.acme_account for change in changes for event in change.events for item in _routers(event)]
    assert {item.key for item in watched} == {b""}
    assert (await cluster.control.get_object(Router, "router")).acme_account.key == b""
    assert "SECRET" not in json.dumps(router) + events.stdout + repr(router_of(cluster.store))


def _routers(event: Event) -> list[Router]:
    return [item for item in (event.object, event.old) if isinstance(item, Router)]


async def test_update_waits_for_the_new_tasks_and_is_in_the_history(pyswarm, routed):
    done = await pyswarm("router", "update", "--http-port", "8080", "--no-tls")
    assert done.lines[-1] == f"verify: Service {ROUTER_NAME} converged"
    assert [port.published_port for port in router_service(routed.store).endpoint.ports] == [8080]
    history = (await pyswarm("service", "history", "--since", "0", ROUTER_NAME)).stdout
    assert "8080" in history
    assert "the cluster" in history


async def test_users_cannot_change_remove_or_imitate_the_service(pyswarm, docker, session, routed):
    before = router_service(routed.store)
    for client, command in (
        (pyswarm, f"update --force {ROUTER_NAME}"),
        (pyswarm, f"scale {ROUTER_NAME}=3"),
        (pyswarm, f"rollback {ROUTER_NAME}"),
        (docker, f"update -d --image busybox --no-resolve-image {before.id}"),
        (docker, f"rm {ROUTER_NAME}"),
        (docker, f"create -d --no-resolve-image --name {ROUTER_NAME.upper()} busybox"),
    ):
        refused = await client.run("service", *command.split())
        assert refused.exit
        assert "`pyswarm router update`" in refused.stderr
    async with session.get(f"http://node/services/{ROUTER_NAME}") as response:
        spec = (await response.json())["Spec"] | {"Name": "copy", "EndpointSpec": None}
    spec["TaskTemplate"]["Runtime"] = before.spec.task.runtime
    async with session.post("http://node/services/create", json=spec) as response:
        assert response.status == 400
    assert router_service(routed.store) == before
    assert f"{ROUTER_NAME}.1" in (await docker("service", "ps", ROUTER_NAME)).stdout
    assert ROUTER_NAME in (await docker("service", "inspect", "--pretty", ROUTER_NAME)).stdout
    await docker("service", "rm", "web")
    assert (await docker("service", "ls", "-q")).lines == []


async def test_nodes_are_left_out_of_a_network_of_balancers_and_a_named_one_gets_a_warning(pyswarm, cluster) -> None:
    wide = await pyswarm("router", "update", "--proxy-protocol-from=0.0.0.0/0")
    assert "The nodes in 0.0.0.0/0 are left out" in wide.stdout
    assert not wide.stderr
    assert "not from a node" in (await pyswarm("router", "inspect", "--pretty")).stdout
    address = next(node.status.addr for node in cluster.store.nodes())
    assert "includes the node at" in (await pyswarm("router", "update", f"--proxy-protocol-from={address}")).stderr
    assert (await pyswarm("router", "update", "--proxy-protocol-from=203.0.113.9")).lines == ["Router updated."]


async def test_balancers_of_an_earlier_version_keep_their_nodes_until_they_are_named_again(pyswarm, cluster) -> None:
    earlier = RouterSpec(proxy_protocol_from=("0.0.0.0/0",))
    await cluster.control.update_router(router_of(cluster.store).meta.version, earlier)
    await pyswarm("router", "update", "--access-log")
    assert not router_of(cluster.store).spec.skips_nodes
    await pyswarm("router", "update", "--proxy-protocol-from=0.0.0.0/0")
    assert router_of(cluster.store).spec.skips_nodes
