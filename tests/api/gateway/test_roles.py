"""What each role may call, and what it sees of other teams."""

import getpass
import json
import re
from itertools import count
from pathlib import Path

import aiohttp
import pytest
from yarl import URL

from core.model import LogLine, Secret, Service, User
from core.settings.teams import Access
from manager.routing.settings import router_of
from manager.state.store import STORED
from pyswarm.daemon.access.roles import ROLES
from pyswarm.daemon.api import endpoints
from tests.api.gateway.calls import call
from tests.support.data.pushes import build_of
from tests.support.gateway import RunningGateway

STACK = """
services:
  {key}:
    image: busybox
    command: [sleep, "{word}-command"]
    environment: {{PASSWORD: {word}-variable}}
    healthcheck: {{test: "echo {word}-check"}}
    post_start: [{{command: [echo, {word}-hook]}}]
    volumes: ["{key}-data:/data", "{key}-cache:/cache"]
    networks: [{key}-net]
    secrets: [{key}-key]
    configs: [{key}-file]
volumes: {{{key}-data: , {key}-cache: {{labels: {{pyswarm.volume.placement: any}}}}}}
networks: {{{key}-net: }}
secrets: {{{key}-key: {{file: file}}}}
configs: {{{key}-file: {{file: file}}}}
"""
MARKER = "marker"
ROUTES = {f"{method} {path}".replace("{id}", "{ref}") for method, path, _ in endpoints.ROUTES}
ADMINS_ONLY = re.compile(
    r"\S+ /swarm/.*|(POST|DELETE) /nodes.*"
    r"|\S+ /pyswarm/(nodes|backup|restore|recovery|reconnect|notifiers|users)(/.*)?"
    r"|POST /pyswarm/builds/local|DELETE /pyswarm/builds/pieces"
    r"|(POST|DELETE) /pyswarm/(teams|gateway|backup-targets|router|paths|certificates/\{ref\})(/.*)?"
    r"|POST \S+/(prune|adopt|forget|connect|disconnect)|GET /pyswarm/hazards/leave"
)


def example(path: str, ref: str = "x") -> str:
    path = path.replace("{stack}", ref).replace("{number}", "2").replace("{digest}", "sha256:" + "0" * 64)
    return re.sub(r"\{[^}]*\}", ref, path)


@pytest.fixture
async def stacks(gateway: RunningGateway, pyswarm, tmp_path: Path) -> None:
    """Deploy `blog`, which has MARKER in all names and values, and `shop` twice."""
    for stack, key, word in (("blog", MARKER, MARKER), ("shop", "web", "first"), ("shop", "web", "private")):
        (tmp_path / "file").write_text(f"{word}-content")
        (tmp_path / "compose.yaml").write_text(STACK.format(key=key, word=word))
        await pyswarm("stack", "deploy", "--detach", "-c", str(tmp_path / "compose.yaml"), stack)
    cluster = gateway.cluster
    for task in cluster.tasks.values():
        cluster.lines.append(LogLine(service_id=task.service_id, task_id=task.id, data=task.service_name.encode()))


def test_each_route_has_a_role_or_is_meant_for_admins() -> None:
    assert {route for route in ROUTES if (route in ROLES) == bool(ADMINS_ONLY.fullmatch(route))} == set()


@pytest.mark.parametrize("prefix", ["", "/v1.44"])
async def test_all_routes_refuse_lower_roles(gateway: RunningGateway, engine, prefix: str) -> None:
    sessions = {
        Access.VIEWER: await gateway.session(await gateway.add_user("viewer", "viewer:shop")),
        Access.DEPLOYER: await gateway.session(await gateway.add_user("deployer", "deployer:shop")),
    }
    routes = ROUTES | ROLES.keys() | {"GET /pyswarm/new"}
    engine.responses["/distribution/shop/json"] = {}
    rests = ("", "/x", "/x/archive", "/create", "/x/start/y")
    methods = ("GET", "HEAD", "POST", "PUT", "DELETE")
    routes |= {f"{method} /{noun}{rest}" for noun in endpoints.NOUNS for rest in rests for method in methods}
    routes -= {"GET /volumes/x", "GET /volumes/create"}  # examples of a listed route
    async with aiohttp.ClientSession("http://d", connector=aiohttp.UnixConnector(str(gateway.socket_path))) as nobody:
        for route in sorted(routes):
            method, path = route.split()
            path = f"{prefix}{example(path, 'shop')}?until=1&interval=0"
            assert (await call(nobody, method, path, {}))[0] == 401, route
            for role, session in sessions.items():
                status, text = await call(session, method, path, {"Driver": "overlay"})
                is_refused = status == 403 and not re.search("none of your teams|--allow build", text)
                assert (is_refused, status != 500) == (role < ROLES.get(route, Access.ADMIN), True), (role, route, text)
    assert [request for request in engine.asked if "_ping" not in request and "distribution" not in request] == []


async def test_deployers_stop_and_start_a_stack_and_viewers_do_not(gateway: RunningGateway, pyswarm, tmp_path) -> None:
    (tmp_path / "compose.yaml").write_text("services: {web: {image: busybox}}")
    await pyswarm("stack", "deploy", "--detach=false", "-c", str(tmp_path / "compose.yaml"), "shop")
    viewer = await gateway.session(await gateway.add_user("vic", "viewer:shop"))
    deployer = await gateway.session(await gateway.add_user("ana", "deployer:shop"))
    for verb in ("stop", "start"):
        assert (await call(viewer, "POST", f"/pyswarm/stacks/shop/{verb}", {}))[0] == 403
        assert (await call(deployer, "POST", f"/pyswarm/stacks/shop/{verb}", {}))[0] == 204
        assert gateway.cluster.store.service_by_name("shop_web").is_stopped == (verb == "stop")


async def all_reads(session: aiohttp.ClientSession, refs: list[str]) -> dict[str, tuple[int, str]]:
    query = "?stdout=1&since=1&specs=1&all=1&verbose=1&status=1&slots=1&insertDefaults=1&nodes=1"
    found = {}
    for method, path in map(str.split, ROLES):
        for target in {example(path, ref) for ref in refs} if method == "GET" and "distribution" not in path else ():
            until = "&until=1999999999" if path == "/events" else ""
            found[target] = await call(session, method, target + query + until)
    return found


@pytest.fixture
def late_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyswarm.daemon.api.handlers.events.time_ns", lambda: 2 * 10**18)
    monkeypatch.setattr("pyswarm.daemon.api.audited_request.time_ns", count(2 * 10**18).__next__)


def references(gateway: RunningGateway, word: str) -> list[str]:
    """Return the names, ids and prefixes of ids of all objects with `word` in their names."""
    store = gateway.cluster.store
    named = [(stored.shown_name(item), item.id) for kind, stored in STORED.items() for item in store.all(kind)]
    return [ref for name, item_id in named if word in name for ref in (name, item_id, item_id[:10])]


@pytest.mark.usefixtures("stacks", "late_clock")
async def test_no_response_shows_another_team(gateway: RunningGateway) -> None:
    foreign, own = references(gateway, "blog"), [*references(gateway, "shop"), "shop", "vm"]
    admin = await all_reads(await gateway.session(await gateway.add_user("root", "admin")), own[:1])
    assert all(MARKER in admin[path][1] for path in ("/services", "/events", "/secrets", "/networks", "/tasks"))
    session = await gateway.session(await gateway.add_user("ana", "deployer:shop"))
    seen = await all_reads(session, own)
    assert "private-variable" in seen["/services/shop_web"][1]
    assert all("shop_web" in seen[path][1] for path in ("/events", "/containers/json", "/volumes"))
    assert {path: text for path, (_, text) in seen.items() if re.search(f"{MARKER}|blog|SWMTKN", text)} == {}
    for path, (status, text) in (await all_reads(session, [*foreign, "blog"])).items():
        if any(ref in path for ref in (*foreign, "blog")):
            assert status in (403, 404) or text == "[]", path
            assert MARKER in path or MARKER not in text, path


@pytest.mark.usefixtures("stacks", "late_clock")
async def test_only_deployers_of_a_stack_read_and_change_its_variables(gateway: RunningGateway, pyswarm) -> None:
    await pyswarm("env", "set", "--stack", "blog", "KEY=blog-stored")
    session = await gateway.session(await gateway.add_user("ana", "deployer:shop", "viewer:blog"))
    change = {"Set": {"NEW": "new-stored"}}
    for stack, statuses in {"shop": [204, 200], "blog": [403, 403], "shop_x": [403, 403]}.items():
        path = f"/pyswarm/stacks/{stack}/env"
        assert [(await call(session, method, path, change))[0] for method in ("POST", "GET")] == statuses
    seen = await all_reads(session, ["shop", "blog"])
    assert [path for path, (_, text) in seen.items() if "-stored" in text] == ["/pyswarm/stacks/shop/env"]
    assert "NEW" in seen["/pyswarm/audit"][1]


@pytest.mark.usefixtures("stacks")
async def test_no_write_reaches_another_team(gateway: RunningGateway) -> None:
    session = await gateway.session(await gateway.add_user("ana", "deployer:shop", "viewer:blog"))
    store, refs = gateway.cluster.store, [*references(gateway, "blog"), "blog"]
    before = store.index
    body = {"Name": "shop_x", "Data": "eA==", "TaskTemplate": {"ContainerSpec": {"Image": "busybox"}}}
    version = store.service_by_name(f"blog_{MARKER}").meta.version
    for method, path in (key.split() for key, role in ROLES.items() if role is Access.DEPLOYER and "{" in key):
        for ref in refs if "distribution" not in path and "digest" not in path else ():
            for sent in (body, {}, {"Data": "eA=="}):
                status, text = await call(session, method, f"{example(path, ref)}?version={version}&port=80", sent)
                assert status in (400, 403, 404), (method, path, ref, text)
    assert store.index == before
    status, text = await call(session, "DELETE", f"/services/blog_{MARKER}")
    assert (status, "an admin can grant deployer:blog" in text) == (403, True)


@pytest.mark.usefixtures("stacks", "late_clock")
async def test_viewer_sees_states_and_logs_but_no_values(gateway: RunningGateway, laptop) -> None:
    link = await gateway.add_user("viewer", "viewer:shop")
    seen = await all_reads(await gateway.session(link), [*references(gateway, "shop"), "shop"])
    assert "PASSWORD=(hidden)" in seen["/services/shop_web"][1]
    assert "PASSWORD=(hidden)" in seen["/pyswarm/stacks/shop/releases/2"][1]
    assert {
        path: text for path, (_, text) in seen.items() if re.search("first-|private-|cHJpdmF0ZS|Zmlyc3Qt", text)
    } == {}
    viewer = await laptop(link)
    assert "shop_web" in (await viewer("service", "logs", "shop_web")).stdout
    for words in (
        "status",
        "stack ls",
        "stack ps shop",
        "stack releases shop",
        "service explain shop_web",
        "node ls",
        "info",
        "volume ls",
        "route ls",
        "cert root",
        "service history shop_web",
        "network ls",
    ):
        assert (await viewer.run(*words.split())).stderr.count("Error") == 0, words
    for words in (
        "service scale shop_web=2",
        "exec shop_web true",
        "cp shop_web:/etc -",
        "audit",
        "stack rollback shop",
        "secret rm shop_web-key",
    ):
        assert "may only view" in (await viewer.run(*words.split())).stderr, words


@pytest.mark.usefixtures("stacks")
async def test_deployer_works_with_its_stack_and_no_other(gateway: RunningGateway, laptop, tmp_path: Path) -> None:
    ana, file = await laptop(await gateway.add_user("ana", "deployer:shop")), str(tmp_path / "compose.yaml")
    assert "No changes" in (await ana("stack", "plan", "-c", file, "shop")).stdout
    await ana("stack", "rollback", "--detach", "shop")
    await ana("stack", "deploy", "--detach", "-c", file, "shop")
    await ana("service", "scale", "--detach", "shop_web=2")
    assert gateway.cluster.store.service_by_name("shop_web").changed_by.startswith("ana ")
    for stack in ("shopping", "shop_eu", "Shop", "blog"):
        refused = await ana.run("stack", "deploy", "--detach", "-c", file, stack)
        assert refused.exit != 0, stack
        assert "use one of the stacks shop" in refused.stderr or "policy" in refused.stderr, refused.stderr
    assert "no service or running task" in (await ana.run("cp", f"blog_{MARKER}:/etc", "-")).stderr
    foreign = await ana.run("stack", "rm", "blog")
    assert (foreign.exit, foreign.stdout, "none of your teams" in foreign.stderr) == (1, "", True)
    assert "none of your teams" in (await ana.run("stack", "run", "--stack", "blog", "web")).stderr
    (named := tmp_path / "named.yaml").write_text("networks:\n  back: {name: backend}")
    refused = await ana.run("stack", "plan", "-c", file, "-c", str(named), "shop")
    assert "named.yaml:2: networks.back.name: remove this key" in refused.stderr
    await ana("stack", "rm", "shop")
    assert {service.spec.name for service in gateway.cluster.store.all(Service)} == {f"blog_{MARKER}"}
    assert [secret.spec.name for secret in gateway.cluster.store.all(Secret)] == [f"blog_{MARKER}-key"]


async def test_refused_stack_commands_are_audited_by_their_names(
    gateway: RunningGateway, laptop, node, tmp_path: Path
) -> None:
    ana = await laptop(await gateway.add_user("ana", "deployer:shop"))
    file = tmp_path / "compose.yaml"
    file.write_text("services: {web: {image: busybox}}")
    actions = {
        "stack rm blog": "stack remove",
        f"stack deploy -c {file} blog": "stack deploy",
        f"stack plan -c {file} blog": "stack dry-run",
        "stack rollback blog": "stack rollback",
        "stack run --stack blog web": "run",
    }
    for command in actions:
        assert (await ana.run(*command.split())).exit != 0, command
    lines = map(json.loads, (node.audit_folder / "failures.jsonl").read_text().splitlines())
    recorded = [(line["Action"], line["Stack"], line["Result"]) for line in lines]
    assert recorded == [(action, "blog", "refused") for action in actions.values()]


@pytest.mark.usefixtures("stacks")
@pytest.mark.parametrize("key", ["Privileged", "privileged"])
async def test_privileged_command_is_refused(gateway: RunningGateway, key: str) -> None:
    session = await gateway.session(await gateway.add_user("ana", "deployer:shop"))
    status, text = await call(session, "POST", "/containers/shop_web.1/exec", {"Cmd": ["id"], key: True})
    assert (status, "privileged" in text) == (403, True)


async def test_blobs_of_other_users_count_as_missing(gateway: RunningGateway) -> None:
    build = build_of(b"layer")
    shop, blog = [await gateway.session(await gateway.add_user(name, f"deployer:{name}")) for name in ("shop", "blog")]

    async def missing(session: aiohttp.ClientSession) -> list[str]:
        return json.loads((await call(session, "POST", "/pyswarm/blobs/missing", {"Digests": list(build.blobs)}))[1])[
            "Missing"
        ]

    async def push(session: aiohttp.ClientSession, name: str) -> int:
        return (await call(session, "POST", "/pyswarm/images", {"Name": name, "Manifest": build.digest}))[0]

    for digest, data in build.blobs.items():
        assert (await blog.put(f"/pyswarm/blobs/{digest}", data=data)).status == 201
    assert (await push(blog, "shop/web"), await push(blog, "cache/web"), await push(blog, "blog/web")) == (
        403,
        403,
        200,
    )
    assert (await missing(blog), await missing(shop)) == ([], list(build.blobs))
    assert await push(shop, "shop/web") == 409
    assert (await shop.put(f"/pyswarm/blobs/{build.digest}", data=b"other")).status == 400
    assert await missing(shop) == list(build.blobs)


@pytest.mark.parametrize("name", ["..%2Fcontainers%2Fx", "127.0.0.1:947/blog/web", "x%3Fy"])
async def test_lookup_in_a_registry_cannot_reach_the_node(gateway: RunningGateway, engine, name: str) -> None:
    session = await gateway.session(await gateway.add_user("ana", "deployer:shop"))
    async with session.get(URL(f"/distribution/{name}/json", encoded=True)) as response:
        assert response.status in (400, 403)
    assert [request for request in engine.asked if "_ping" not in request] == []


@pytest.mark.usefixtures("late_clock", "stacks")
async def test_deployer_reads_the_audit_lines_of_itself_and_its_stacks(gateway: RunningGateway, laptop) -> None:
    namesake = getpass.getuser()  # of the admin who has deployed on the socket
    link = await gateway.add_user(namesake, "deployer:shop")
    deployer = await laptop(link)
    session = await gateway.session(link)
    foreign = gateway.cluster.store.service_by_name(f"blog_{MARKER}")
    await call(session, "DELETE", f"/services/{foreign.id}")
    await call(session, "DELETE", "/services/shop_web")
    audit = ("audit", "--format", "{{.Action}} {{.Object}} {{.Address}}")
    own = ["service remove (hidden) 127.0.0.1", "service remove shop_web 127.0.0.1"]
    assert (await deployer(*audit)).lines == own
    of_admin = ["stack deploy shop/1 (hidden)", "stack deploy shop/2 (hidden)"]
    assert (await deployer(*audit, "--stack", "shop")).lines == [*of_admin, own[1]]
    both = await gateway.session(await gateway.add_user("bo", "deployer:shop", "viewer:blog"))
    for query in ("stack=blog", "object=blog", "stack=shop&object=blog", f"user={namesake}"):
        assert (await call(both, "GET", f"/pyswarm/audit?{query}"))[0] == 403, query


async def test_user_lists_and_revokes_only_its_own_tokens(gateway: RunningGateway, laptop, pyswarm) -> None:
    ana = await laptop(await gateway.add_user("ana", "viewer:shop"))
    await gateway.add_user("bo", "viewer:shop")
    await pyswarm("user", "token", "--device", "lost-laptop", "ana")
    _, current, lost = (await ana("whoami", "--tokens")).lines
    assert ("this login" in current, "lost-laptop" in lost) == (True, True)
    (foreign,) = gateway.cluster.store.named(User, "bo").tokens
    assert "you have no token" in (await ana.run("logout", "--id", foreign.digest[:12])).stderr
    await ana("logout", "--id", lost.split()[0])
    assert (await ana("whoami", "--tokens")).lines[1:] == [current]


@pytest.mark.programs("docker")
@pytest.mark.usefixtures("stacks")
async def test_docker_lists_and_inspects_the_objects_of_the_team(gateway: RunningGateway, laptop) -> None:
    ana = await laptop(await gateway.add_user("ana", "deployer:shop"))
    docker = ("connect", "--", "docker")
    (line,) = (await ana(*docker, "ps", "--format", "{{.Names}} {{.Status}}")).lines
    assert re.match(r"shop_web\.1\.\w+ Up ", line)
    assert (await ana(*docker, "ps", "-aq", "--filter", "label=com.docker.compose.project=blog")).lines == []
    assert (await ana(*docker, "volume", "ls", "-q", "--filter", "name=data")).lines == ["shop_web-data"]
    names = ("shop_web", "shop_web-data", "shop_web-net", "shop_web-key")
    assert len(json.loads((await ana(*docker, "inspect", *names)).stdout)) == len(names)
    assert "no such object" in (await ana.run(*docker, "inspect", f"blog_{MARKER}")).stderr.lower()


@pytest.mark.usefixtures("stacks")
async def test_deployer_restarts_and_closes_only_its_own_stack(gateway: RunningGateway, pyswarm) -> None:
    session = await gateway.session(await gateway.add_user("ana", "deployer:shop", "viewer:blog"))
    restart = {"Restart": True, "Restarted": [f"blog_{MARKER}"]}
    for action, body in {"releases": restart, "maintenance-on": {}, "maintenance-off": {}, "policy": {}}.items():
        assert (await call(session, "POST", f"/pyswarm/stacks/blog/{action}", body))[0] == 403, action
    status, text = await call(session, "POST", "/pyswarm/stacks/shop/releases", restart)
    assert (status, "stack shop has no service" in text) == (404, True)
    await pyswarm("service", "update", "--detach", "--route-add=shop.test:80", "shop_web")
    assert (await call(session, "POST", "/pyswarm/stacks/shop/maintenance-on", {}))[0] == 204
    assert [item.stack for item in router_of(gateway.cluster.store).maintenance] == ["shop"]
