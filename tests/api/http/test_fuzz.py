"""Sends random and malformed requests.

A refused request gets a clear error and changes nothing. After an accepted request, all objects can still be read.
"""

import json
import re
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from urllib.parse import quote

import aiohttp
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from yarl import URL

from core.limits import MAX_REPLICAS
from pyswarm.daemon.api.endpoints import NOUNS, ROUTER
from pyswarm.daemon.node_api import InitRequest
from tests.api.http.bodies import CLUSTER, INIT, JOIN, NODE, SERVICE
from tests.support.data.generated_specs import ANY_JSON, ANY_TEXT, HOSTILE, damaged, every_damage
from tests.support.fakes.fake_node import FakeNode
from tests.support.servers.api_server import serve

BASE = "http://docker/v1.44"
SECRET = {"Name": "key", "Labels": {"a": "b"}, "Data": "c2VjcmV0"}
CONFIG = {**SECRET, "Templating": {"Name": "golang"}}
BODIES: dict[str, Any] = {
    "/swarm/init": INIT,
    "/swarm/join": JOIN,
    "/swarm/update": CLUSTER,
    "/swarm/unlock": {"UnlockKey": "SWMKEY-1-x"},
    "/nodes/{ref}/update": NODE,
    "/services/create": SERVICE,
    "/services/{ref}/update": {**SERVICE, "Name": "web"},
    "/pyswarm/services/dry-run": SERVICE,
    "/secrets/create": SECRET,
    "/secrets/{ref}/update": SECRET,
    "/configs/create": CONFIG,
    "/configs/{ref}/update": {**CONFIG, "Name": "motd"},
    "/pyswarm/secrets/{ref}/versions": {"Data": "c2VjcmV0"},
    "/pyswarm/configs/{ref}/versions": {"Data": "c2VjcmV0"},
}
READ_TARGETS = ("/services?status=true", "/tasks", "/nodes", "/secrets", "/configs", "/swarm", "/info")
MAX_TASKS = 1000
"""The tests send no valid request for more tasks than this, because an in-memory cluster creates tasks slowly."""


@cache
def routes() -> list[tuple[str, str]]:
    """Return the method and path of each call that is not passed on to the engine."""
    served = [(route.method, route.resource.canonical) for route in ROUTER.routes()]
    return [(method, path) for method, path in served if not path.startswith(("/v{", *(f"/{noun}" for noun in NOUNS)))]


@dataclass
class Api:
    session: aiohttp.ClientSession
    node: FakeNode

    async def ask(self, method: str, target: str, data: bytes | None = None) -> tuple[int, bytes]:
        """Return status and body. Check that a refused request gets a clear error and changes nothing."""
        cluster = self.node.cluster
        before = cluster.store.index if cluster is not None else 0
        url = f"{BASE}{target}"
        async with self.session.request(method, URL(url, encoded=True), data=data) as response:
            body, status = await response.read(), response.status
            kind = response.headers.get("Content-Type")
        asked = f"{method} {target} {data!r}: {status} {body[:300]!r}"
        if status < 400:
            return status, body
        if method != "HEAD":
            error = json.loads(body)
            assert list(error) == ["message"], asked
            assert error["message"], asked
            assert kind == "application/json", asked
            assert status != 500 or error["message"].endswith("update out of sequence"), asked
        assert self.node.cluster is cluster, f"changed by a refused request: {asked}"
        assert cluster is None or cluster.store.index == before, f"changed by a refused request: {asked}"
        return status, body

    async def check_all_readable(self) -> None:
        if self.node.cluster is not None:
            for target in READ_TARGETS:
                status, body = await self.ask("GET", target)
                assert status == 200, (target, body)

    def version_of(self, path: str) -> int:
        cluster = self.node.cluster
        assert cluster is not None
        items = {"services": cluster.store.services, "nodes": cluster.store.nodes}
        items |= {"secrets": cluster.store.secrets, "configs": cluster.store.configs}
        noun = path.split("/")[1]
        return next(iter(items[noun]())).meta.version if noun in items else cluster.cluster.meta.version


@asynccontextmanager
async def serve_api(*, manager: bool = True) -> AsyncIterator[Api]:
    """Serve the API of a manager, or of a node outside a cluster if `manager` is false."""
    node = FakeNode()
    with TemporaryDirectory() as folder:
        async with serve(node, Path(folder) / "api.sock") as session:
            api = Api(session, node)
            if manager:
                await node.init(InitRequest())
                assert node.cluster is not None
                await node.cluster.add_node("vm2")
                await node.cluster.run("web")
                for noun, body in (("secrets", SECRET), ("configs", {**CONFIG, "Name": "motd"})):
                    assert (await api.ask("POST", f"/{noun}/create", json.dumps(body).encode()))[0] == 201
            yield api


def with_names(path: str) -> str:
    names = {"services": "web", "nodes": "vm", "secrets": "key", "configs": "motd", "tasks": "t", "networks": "ingress"}
    noun = next((part for part in path.split("/") if part in names), "")
    return path.replace("{ref}", names.get(noun, "x"))


def has_too_many_tasks(body: Any) -> bool:
    counts = ("Replicas", "MaxConcurrent", "TotalCompletions")
    found = [item for key, item in _members(body) if key.lower() in map(str.lower, counts)]
    return any(isinstance(item, int) and MAX_TASKS < item <= MAX_REPLICAS for item in found)


def _members(value: Any) -> Iterator[tuple[str, Any]]:
    for key, item in value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ():
        yield str(key), item
        yield from _members(item)


@pytest.mark.parametrize("path", BODIES)
@pytest.mark.release
async def test_body_with_one_invalid_value_causes_no_internal_error(path: str) -> None:
    """An accepted body changes the cluster, so the next body is sent to a new cluster."""
    without_cluster = path in ("/swarm/init", "/swarm/join")
    bodies = [body for body in [BODIES[path], *every_damage(BODIES[path])] if not has_too_many_tasks(body)]
    responses: set[int] = set()
    while bodies:
        async with serve_api(manager=not without_cluster) as api:
            while bodies:
                query = "" if "create" in path or without_cluster else f"?version={api.version_of(path)}"
                status, _ = await api.ask("POST", with_names(path) + query, json.dumps(bodies.pop()).encode())
                responses.add(status)
                if status < 400:
                    await api.check_all_readable()
                    break
    # 409: the secret in the valid body exists already, or the manager is not locked.
    assert responses & {200, 201, 409}, "the valid body is accepted"
    assert 400 in responses


LISTS = ("/services", "/nodes", "/tasks", "/secrets", "/configs", "/networks", "/events?until=1")
FILTER_KEYS = """
    id name names label node.label mode runtime role membership service node desired-state _up-to-date type scope event
    secret config driver dangling container nosuch
""".split()  # noqa: SIM905
FILTER_VALUES = [values for hostile in HOSTILE for values in (hostile, [hostile], {"x": hostile}, {str(hostile): True})]


@pytest.mark.parametrize("path", LISTS)
async def test_invalid_filters_cause_no_internal_error(path: str) -> None:
    async with serve_api() as api:
        for key in FILTER_KEYS:
            for values in FILTER_VALUES:
                filters = _quoted(json.dumps({key: values}))
                _, response = await api.ask("GET", f"{path}{'&' if '?' in path else '?'}filters={filters}")
                if b"; valid filters: " in response:
                    break  # this list has no such filter, so it would refuse all other values too


VALUES = ANY_TEXT | st.sampled_from(
    ["", "1", "true", "all", "-1", "1.5", "999999999999999999999", "{}", "[]", "previous"]
)
FILTERS = (
    st.dictionaries(
        st.sampled_from(["name", "id", "label", "mode", "role", "node", "service", "desired-state", "type"]) | ANY_TEXT,
        st.lists(ANY_TEXT, max_size=2) | st.dictionaries(ANY_TEXT, st.booleans(), max_size=2) | ANY_JSON,
        max_size=2,
    )
    | ANY_JSON
).map(json.dumps)
KEYS = """
    version status insertDefaults rollback registryAuthFrom force since until tail follow stdout stderr timestamps
    details scope rotateWorkerToken rotateManagerToken rotateManagerUnlockKey listenAddr advertiseAddr
""".split()  # noqa: SIM905
QUERIES = st.tuples(st.dictionaries(st.sampled_from(KEYS), VALUES, max_size=3), st.none() | FILTERS | ANY_TEXT)
REFS = st.sampled_from(["web", "vm", "key", "motd", "ingress", "..", "a/b", "%00", "x" * 300]) | ANY_TEXT.filter(bool)


def target_of(path: str, ref: str, query: tuple[dict[str, str], str | None]) -> str:
    values, filters = query
    pairs = {**values, **({"filters": filters} if filters is not None else {})}
    if path == "/events":
        pairs["until"] = "1"  # otherwise the stream would not end
    if path == "/pyswarm/watch":
        pairs.pop("follow", None)
    encoded = "&".join(f"{key}={_quoted(value)}" for key, value in pairs.items())
    return f"{re.sub(r'{ref}', lambda match: _quoted(ref), path)}?{encoded}"


def _quoted(text: str) -> str:
    return quote(text.encode("utf-8", "surrogatepass"), safe="")


@given(st.data())
@settings(max_examples=100)
async def test_random_requests_cause_no_internal_error(data: st.DataObject) -> None:
    async with serve_api(manager=data.draw(st.booleans())) as api:
        for _ in range(5):
            method, path = data.draw(st.sampled_from(routes()))
            body = data.draw(
                st.none()
                | (damaged(BODIES[path]) if path in BODIES else ANY_JSON).filter(
                    lambda body: not has_too_many_tasks(body)
                )
                | st.binary(max_size=20)
            )
            sent = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
            await api.ask(method, target_of(path, data.draw(REFS), data.draw(QUERIES)), sent)
        await api.check_all_readable()
