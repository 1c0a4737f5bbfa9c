"""Routes in the commands for services and stacks."""

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from core.model import Secret
from core.settings.route_responses import MAX_PAGE
from core.settings.routes import valid_routes
from manager.routing.passwords import password_lines
from manager.state.store import Transaction
from tests.support.commands.docker_cli import DockerCli, Result
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.data.passwords import BCRYPT, SHA_256, TWO
from tests.support.memory.memory_cluster import MemoryCluster

CREATE = ("service", "create", "--detach", "--no-resolve-image")


def routes_in(cluster: MemoryCluster) -> dict[str, list[str]]:
    return {
        service.spec.name: [f"{route.key} {route.port} {route.tls}" for route in routes]
        for service in cluster.store.services()
        if (routes := valid_routes(service.spec.labels))
    }


class Stacks:
    def __init__(self, pyswarm: PyswarmCli, file: Path) -> None:
        self._pyswarm = pyswarm
        self._file = file

    async def run(self, verb: str, stack: str, *flags: str, **routes: Any) -> Result:
        """Run the command for a file with one line for each service in `routes`."""
        lines = [f"  {name}: {json.dumps({'image': 'nginx', 'x-routes': items})}" for name, items in routes.items()]
        self._file.write_text("\n".join(["services:", *lines]))
        return await self._pyswarm.run("stack", verb, "-d", "--resolve-image=never", f"-c={self._file}", *flags, stack)

    async def deploy(self, stack: str, *flags: str, **routes: Any) -> None:
        result = await self.run("deploy", stack, *flags, **routes)
        assert result.exit == 0, result.stderr


@pytest.fixture
def stacks(pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path) -> Stacks:
    return Stacks(pyswarm, tmp_path / "stack.yml")


async def test_flags_add_replace_and_remove_routes(pyswarm: PyswarmCli, cluster: MemoryCluster) -> None:
    await pyswarm(*CREATE, "--name=web", "-p=8000:80", "--route=A.test", "--route=a.test:81/api", "nginx")
    assert routes_in(cluster) == {"web": ["a.test/ 80 auto", "a.test/api 81 auto"]}
    update = ("service", "update", "--detach", "web")
    await pyswarm(*update, "--route-add=host=a.test,port=82,sticky", "--route-add=b.test", "--route-rm=a.test/api")
    pretty = (await pyswarm("service", "inspect", "--pretty", "web")).stdout
    assert "Routes:\n a.test/\tport=82,sticky=true\n b.test/\tport=80\n" in pretty
    removed = await pyswarm(*update, "--route-rm=a.test", "--route-rm=c.test")
    assert removed.stderr == "--route-rm c.test removed nothing: the service does not have it\n"
    assert routes_in(cluster) == {"web": ["b.test/ 80 auto"]}
    history = (await pyswarm("service", "history", "--since=0", "web")).stdout
    assert 'Route a.test/: "port=82,sticky=true" -> (none)' in history
    assert "pyswarm.route" not in history


async def test_flag_sets_https_and_idempotent(pyswarm: PyswarmCli, cluster: MemoryCluster) -> None:
    await pyswarm(*CREATE, "--name=web", "--route=a.test:80", "nginx")
    await pyswarm("service", "update", "--detach", "web", "--route-add=host=a.test,port=443,protocol=https,idempotent")
    history = (await pyswarm("service", "history", "--since=0", "web")).stdout
    assert 'Route a.test/: "port=80" -> "port=443,protocol=https,idempotent=true"' in history


async def test_docker_sets_routes_with_the_same_checks(docker: DockerCli, cluster: MemoryCluster) -> None:
    label = "--label=pyswarm.route.1.host=a.test"
    await docker(*CREATE, "--name=web", "-p=8000:80", label, "nginx")
    assert routes_in(cluster) == {"web": ["a.test/ 80 auto"]}
    assert "has no port" in (await docker.run(*CREATE, label, "nginx")).stderr
    assert "belongs to service web" in (await docker.run(*CREATE, "-p=8001:80", label, "nginx")).stderr


@pytest.mark.parametrize("verb", ["plan", "deploy"])
async def test_host_of_another_stack_is_refused_before_any_change(
    stacks: Stacks, cluster: MemoryCluster, verb: str
) -> None:
    await stacks.deploy("shop", web=["*.shop.test:80"])
    index = cluster.store.index
    refused = await stacks.run(verb, "blog", db=[], web=["blog.shop.test:80"])
    assert (refused.exit, refused.stdout, cluster.store.index) == (1, "", index)
    assert "stack.yml:3: services.web.x-routes: the host name blog.shop.test overlaps *.shop.test" in refused.stderr
    twice = await stacks.run(verb, "blog", one=["blog.test:80"], two=["blog.test:80"])
    assert (twice.exit, cluster.store.index) == (1, index)
    assert "services.one.x-routes: service blog_two already has the route blog.test/" in twice.stderr


async def test_services_of_a_stack_exchange_routes_and_change_tls_together(
    stacks: Stacks, pyswarm: PyswarmCli, cluster: MemoryCluster
) -> None:
    await stacks.deploy("shop", one=["a.test:1"], two=["a.test:2/api"])
    before = routes_in(cluster)
    plain = {"host": "a.test", "tls": "off"}
    await stacks.deploy("shop", one=[plain | {"port": 1, "path": "/api"}], two=[plain | {"port": 2}])
    assert routes_in(cluster) == {"shop_one": ["a.test/api 1 off"], "shop_two": ["a.test/ 2 off"]}
    assert "already has the route" in (await pyswarm.run("service", "rollback", "-d", "shop_one")).stderr
    await pyswarm("stack", "rollback", "--detach", "shop")
    assert routes_in(cluster) == before


async def test_renamed_service_gets_its_route_only_with_prune(stacks: Stacks, cluster: MemoryCluster) -> None:
    await stacks.deploy("shop", old=["a.test:1"])
    assert "service shop_old already has" in (await stacks.run("deploy", "shop", new=["a.test:1"])).stderr
    await stacks.deploy("shop", "--prune", new=["a.test:1"])
    assert routes_in(cluster) == {"shop_new": ["a.test/ 1 auto"]}


async def test_rollback_of_a_stack_takes_no_host_and_changes_nothing(
    stacks: Stacks, pyswarm: PyswarmCli, cluster: MemoryCluster
) -> None:
    await stacks.deploy("shop", db=["db.test:1"], web=["a.test:1"])
    await stacks.deploy("shop", db=["db.test:2"], web=["b.test:1"])
    await stacks.deploy("blog", web=["a.test:1"])
    index = cluster.store.index
    assert "a.test belongs to stack blog" in (await pyswarm.run("stack", "rollback", "--detach", "shop")).stderr
    assert cluster.store.index == index


async def test_plan_shows_routes_and_whether_they_restart_tasks(stacks: Stacks) -> None:
    assert (await stacks.run("plan", "shop", web=["a.test:1"])).stdout.endswith(
        "+ service shop_web\n    Route a.test/: port=1\n"
    )
    await stacks.deploy("shop", one=[], two=["a.test:1", "b.test:1"])
    assert (await stacks.run("plan", "shop", one=[], two=["b.test:1", "a.test:1"])).stdout == "No changes.\n"
    assert (await stacks.run("plan", "shop", one=["a.test:1"], two=["b.test:2"])).stdout.splitlines() == [
        "~ service shop_one: restarts its tasks",
        "    Reachable by the router: (none) -> true",
        '    Route a.test/: (none) -> "port=1"',
        "    compose keys: x-routes",
        "~ service shop_two: restarts no task",
        '    Route a.test/: "port=1" -> (none)',
        '    Route b.test/: "port=1" -> "port=2"',
        "    compose keys: x-routes",
    ]


async def test_route_ls_lists_and_filters_routes(stacks: Stacks, pyswarm: PyswarmCli) -> None:
    await stacks.deploy("shop", web=["a.test:1/api", {"host": "b.test", "port": 2, "tls": "off", "redirect": "www"}])
    await stacks.deploy("blog", web=["c.test:3"])
    listed = await pyswarm("route", "ls", "--format={{.URL}} {{.Service}} {{.Port}} {{.Tasks}} {{.Redirects}}")
    assert listed.lines == [
        "https://a.test/api shop_web 1 0",
        "http://b.test/ shop_web 2 0 www.b.test",
        "https://c.test/ blog_web 3 0",
    ]
    assert (await pyswarm("route", "ls")).lines[2].endswith(" www.b.test")
    assert "ready" not in (await pyswarm("route", "ls")).stdout, "these tasks have no addresses"
    for wanted, url in (
        ("stack=blog", "https://c.test/"),
        ("service=b", "https://c.test/"),
        ("host=WWW", "http://b.test/"),
    ):
        assert (await pyswarm("route", "ls", "-q", f"--filter={wanted}")).lines == [url]
    assert "valid filters: host, service, stack" in (await pyswarm.run("route", "ls", "--filter=a=b")).stderr


async def test_deployment_names_the_routes_that_the_stack_loses(stacks: Stacks) -> None:
    await stacks.deploy("shop", one=["a.test:1", "b.test:1/api"], two=["c.test:1"], three=["d.test:1"])
    for flags, line in (((), "b.test/api of service shop_one"), (("--prune",), "d.test/ of service shop_three")):
        result = await stacks.run("deploy", "shop", *flags, one=[], two=["c.test:2", "a.test:1"])
        assert [text for text in result.lines if "route" in text] == [f"Removing route {line}"]


@pytest.mark.parametrize(
    ("correct", "mistaken", "loss"),
    [
        ("x-routes: [a.test:1]", "x-route: [a.test:1]", "the route a.test/"),
        ("x-routes: [a.test:1]", "deploy: {x-routes: [a.test:1]}", "the route a.test/"),
        (
            "x-routes: [a.test:1], x-canary: {steps: [10]}",
            "x-routes: [a.test:1], deploy: {x-canary: {steps: [10]}}",
            "the canary settings",
        ),
    ],
)
async def test_mistaken_key_is_refused_only_if_the_service_would_lose_its_settings(
    pyswarm: PyswarmCli, cluster: MemoryCluster, correct: str, mistaken: str, loss: str
) -> None:
    async def deploy(keys: str) -> Result:
        text = f"services: {{web: {{image: nginx, {keys}}}}}"
        return await pyswarm.run("stack", "deploy", "-d", "--resolve-image=never", "-c-", "shop", stdin=text)

    assert [(await deploy(keys)).exit for keys in (mistaken, mistaken, correct)] == [0, 0, 0]
    index = cluster.store.index
    refused = await deploy(mistaken)
    assert (refused.exit, cluster.store.index) == (1, index)
    assert f"the deployment would remove {loss}" in refused.stderr


async def test_change_of_only_a_routes_protocol_gets_a_warning(pyswarm: PyswarmCli, cluster: MemoryCluster) -> None:
    await pyswarm(*CREATE, "--name=web", "--route=host=a.test,port=8443,protocol=https", "nginx")
    plain = await pyswarm("service", "update", "--detach", "--route-add=a.test:8443", "web")
    assert "WARNING: the protocol of port 8443 of web changes from https to http" in plain.stderr
    with_new_tasks = ("--route-add=host=a.test,port=8443,protocol=https", "--env-add=TLS=1")
    assert "protocol" not in (await pyswarm("service", "update", "--detach", *with_new_tasks, "web")).stderr


@pytest.mark.parametrize(("key", "value"), [("allow", "10.0.0.0/8"), ("password", "users")])
async def test_port_around_a_routes_protection_needs_an_address(
    pyswarm: PyswarmCli, docker: DockerCli, cluster: MemoryCluster, key: str, value: str
) -> None:
    await pyswarm("secret", "create", "users", "-", stdin=f"ana:{BCRYPT}")
    route = f"host=a.test,port=80,{key}={value}"
    harmless = ("-p=8001:81", "-p=8002:80/udp", "-p=127.0.0.1:8003:80", "-p=0.0.0.0:8004:80")
    created = await pyswarm(*CREATE, "--name=web", f"--route={route}", "--route=b.test:81", *harmless, "nginx")
    assert key not in created.stderr
    update = ("service", "update", "--detach", "web")
    index = cluster.store.index
    for refused in (
        await pyswarm.run(*CREATE, "--name=new", f"--route=host=c.test,{key}={value}", "-p=8000:80", "nginx"),
        await pyswarm.run(*update, "--publish-add=80"),
        await pyswarm.run(*update, f"--route-add=host=b.test,port=81,{key}={value}"),
        await docker.run(*update, "--publish-add=published=8000,target=80,mode=host"),
    ):
        assert (refused.exit, cluster.store.index) == (1, index)
        assert f"lets any client around `{key}` of the route" in refused.stderr


def protected_web(*ports: str, allow: bool = True) -> str:
    route = {"host": "a.test", "port": 80, **({"allow": ["10.0.0.0/8"]} if allow else {})}
    return json.dumps({"services": {"web": {"image": "nginx", "ports": ports, "x-routes": [route]}}})


async def test_port_that_is_open_already_blocks_only_deployments(pyswarm: PyswarmCli, cluster: MemoryCluster) -> None:
    deploy = ("stack", "deploy", "-d", "--resolve-image=never", "-c-", "shop")
    await pyswarm(*deploy, stdin=protected_web("8000:80", allow=False))
    await protect_unchecked(cluster, "shop_web")

    assert "lets any client around `allow`" in (await pyswarm.run("service", "explain", "shop_web")).stdout
    await pyswarm("service", "scale", "--detach", "shop_web=2")
    await pyswarm("service", "rollback", "--detach", "shop_web")
    await pyswarm("stack", "restart", "--detach", "shop")
    refused = await pyswarm.run(*deploy, stdin=protected_web("8000:80"))
    assert refused.exit == 1
    assert "services.web.x-routes: publishing port 80 lets any client around `allow`" in refused.stderr

    await pyswarm(*deploy, stdin=protected_web("127.0.0.1:8000:80"))
    assert "lets any client" not in (await pyswarm.run("service", "explain", "shop_web")).stdout
    reopening = await pyswarm.run("service", "rollback", "--detach", "shop_web")
    assert "give it an address, like 127.0.0.1:8000:80" in reopening.stderr


async def protect_unchecked(cluster: MemoryCluster, name: str) -> None:
    """Add `allow` to the service's route, as an earlier version has accepted it."""

    def protect(tx: Transaction) -> None:
        service = tx.service_by_name(name)
        labels = service.spec.labels | {"pyswarm.route.1.allow": "10.0.0.0/8"}
        tx.update(replace(service, spec=replace(service.spec, labels=labels)))

    await cluster.replicator.update(protect)


async def test_secret_of_a_password_must_exist_stay_and_be_valid(pyswarm: PyswarmCli, cluster: MemoryCluster) -> None:
    create = (*CREATE, "--name=web", "--route=host=a.test,port=80,password=users", "nginx")
    assert "htpasswd -nB USER | pyswarm secret create users -" in (await pyswarm.run(*create)).stderr
    await pyswarm("secret", "create", "users", "-", stdin="ana:hidden")
    assert "line 1 has no bcrypt" in (await pyswarm.run(*create)).stderr
    await pyswarm("secret", "update", "users", "-", stdin=f"ana:{BCRYPT}\n\n")
    await pyswarm(*create)
    assert (await pyswarm("route", "ls", "--format={{.Password}}")).stdout == "users\n"
    assert "web, as the password of a route" in (await pyswarm.run("secret", "rm", "users")).stderr
    refusals = {
        "ana:$apr1$hidden$0123456789012345678901": "line 1 has no bcrypt",
        "hidden": "line 1 is not USER:HASH",
        f"ana:{TWO}\nana:{TWO}": "line 2 is not USER:HASH with a new name",
        f"ana:{BCRYPT.replace('$05$', '$09$')}": "its cost is above 8",
        f"ana:{SHA_256.replace('=1000', '=20001')}": "more than 20000 rounds",
        "# hidden": "1 to 50 users, not 0",
        "\n".join(f"u{number}:{TWO}" for number in range(51)): "1 to 50 users, not 51",
    }
    for text, reason in refusals.items():
        error = (await pyswarm.run("secret", "update", "users", "-", stdin=text)).stderr
        assert (reason in error, "htpasswd -nB" in error, "hidden" in error) == (True, True, False)
    await cluster.write(lambda tx: tx.delete(Secret, tx.secret_by_name("users").id))
    assert "https://a.test/ accepts no one: secret users" in (await pyswarm("route", "ls")).stderr


async def test_password_in_a_compose_file_names_a_secret_of_the_stack(
    pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path
) -> None:
    async def deploy(password: str | None, lines: str) -> Result:
        (tmp_path / "users").write_text(lines)
        web = {"image": "nginx", "x-routes": [{"host": "a.test", "port": 80, "password": password}]}
        file = tmp_path / "stack.yml"
        file.write_text(json.dumps({"services": {"web": web}, "secrets": {"users": {"file": "./users"}}}))
        return await pyswarm.run("stack", "deploy", "-d", "--resolve-image=never", f"-c={file}", "shop")

    assert "undefined secret 'user'" in (await deploy("user", f"ana:{BCRYPT}")).stderr
    for empty in ("", None):
        assert "invalid password" in (await deploy(empty, f"ana:{BCRYPT}")).stderr
    assert "line 1 has no bcrypt" in (await deploy("users", "ana:one")).stderr
    assert [(await deploy("users", lines)).exit for lines in (f"ana:{BCRYPT}", "ana:one", f"ana:{TWO}")] == [0, 1, 0]
    assert cluster.store.secret_by_name("shop_users").spec.data == f"ana:{TWO}".encode()
    assert valid_routes(cluster.store.service_by_name("shop_web").spec.labels)[0].password == "shop_users"
    await pyswarm("stack", "rm", "shop")


async def test_maintenance_lasts_until_its_end_or_the_stacks_removal(pyswarm: PyswarmCli, stacks: Stacks) -> None:
    async def in_maintenance() -> list[str]:
        listed = await pyswarm("route", "ls", "--format={{.Host}} {{.State}}")
        return [host for host, state in map(str.split, listed.stdout.splitlines()) if state == "maintenance"]

    await stacks.deploy("shop", web=["a.test:80"])
    await stacks.deploy("blog", web=["b.test:80"])
    await pyswarm("maintenance", "on", "--allow=10.1.0.0/16", "shop")
    status = (await pyswarm.run("status")).stdout
    assert "clients outside 10.1.0.0/16 get 503" in status
    assert "pyswarm maintenance off shop" in status
    await stacks.deploy("shop", web=["a.test:80"], api=["c.test:80"])
    assert await in_maintenance() == ["a.test", "c.test"]
    assert (await pyswarm("ps", "shop")).stderr.count("pyswarm maintenance off shop") == 1
    assert "maintenance" not in (await pyswarm("ps", "blog")).stderr

    await pyswarm("maintenance", "on", "blog")
    await pyswarm("maintenance", "off", "shop")
    assert await in_maintenance() == ["b.test"]
    await pyswarm("stack", "rm", "blog")
    await stacks.deploy("blog", web=["b.test:80"])
    assert await in_maintenance() == []


async def test_maintenance_without_effect_is_refused(pyswarm: PyswarmCli, stacks: Stacks) -> None:
    await stacks.deploy("shop", web=[])
    errors = {"on shop": "has no routes", "off shpo": "nothing found", "on --allow=office shop": "use an address"}
    for words, error in errors.items():
        result = await pyswarm.run("maintenance", *words.split())
        assert (result.exit, error in result.stderr) == (1, True), result.stderr


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "latin-1"])
async def test_users_work_as_editors_save_them(
    pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path, encoding: str
) -> None:
    (tmp_path / "users").write_text(f"ana:{BCRYPT}\r\n# Jürgen\r\n", encoding=encoding)
    await pyswarm("secret", "create", "users", str(tmp_path / "users"))
    await pyswarm(*CREATE, "--name=web", "--route=host=a.test,port=80,password=users", "nginx")
    assert password_lines(cluster.store, "users") == f"ana:{BCRYPT}"


async def test_flag_sets_options_and_the_page_must_exist_stay_and_fit(
    pyswarm: PyswarmCli, cluster: MemoryCluster
) -> None:
    settings = 'port=80,strip=true,"headers=Vary: A, ""B""",headers=Server:,compress=true,page=sorry'
    create = (*CREATE, "--name=web", f"--route=host=a.test,path=/api,{settings}", "nginx")
    assert "pyswarm config create sorry FILE" in (await pyswarm.run(*create)).stderr
    await pyswarm("config", "create", "sorry", "-", stdin="Sorry")
    await pyswarm(*create)
    assert valid_routes(cluster.store.service_by_name("web").spec.labels)[0].headers == ('Vary: A, "B"', "Server:")
    assert settings in (await pyswarm("service", "inspect", "--pretty", "web")).stdout
    assert "strip,headers,compress,page" in (await pyswarm("route", "ls")).stdout
    assert "web, as the page of a route" in (await pyswarm.run("config", "rm", "sorry")).stderr
    too_large = await pyswarm.run("config", "update", "sorry", "-", stdin="x" * (MAX_PAGE + 1))
    assert "has 30001 bytes, but can have 30000" in too_large.stderr


async def test_compose_file_has_options_and_a_page(pyswarm: PyswarmCli, cluster: MemoryCluster, tmp_path: Path) -> None:
    async def run(verb: str, html: str = "Sorry", **keys: object) -> Result:
        (tmp_path / "sorry.html").write_text(html)
        web = {"image": "nginx", "x-routes": [{"host": "a.test", "port": 80, "page": "sorry", **keys}]}
        file = tmp_path / "stack.yml"
        file.write_text(json.dumps({"services": {"web": web}, "configs": {"sorry": {"file": "./sorry.html"}}}))
        return await pyswarm.run("stack", verb, "-d", "--resolve-image=never", f"-c={file}", "shop")

    refusals = {
        "undefined config 'sorry.html'": {"page": "sorry.html"},
        "configs.sorry: the page in config sorry has 30002 bytes": {"html": "é" * 15_001},
        "no path to strip": {"strip": True},
        "cannot replace the header content-length": {"headers": {"content-length": 1}},
        "printable ASCII": {"headers": ["A: b\rC: d"]},
        "with a comma in quotes": {"headers": {"Cache-Control": "no-cache", "no-store": None}},
        "given twice": {"headers": {"A": 1, "a": 2}},
        "4000 bytes": {"headers": {"A": "a" * 4000}},
    }
    for reason, keys in refusals.items():
        assert reason in (await run("deploy", **keys)).stderr
    assert "page=shop_sorry" in (await run("plan")).stdout
    assert [(await run("deploy", html)).exit for html in ("One", "Two")] == [0, 0]
    assert cluster.store.config_by_name("shop_sorry").spec.data == b"Two"
    planned = await run("plan", headers={"A": "b;\nc\n", "Server": ""}, compress=True)
    assert "headers=A: b; c,headers=Server:,compress=true" in planned.stdout
    await pyswarm("stack", "rm", "shop")
    assert cluster.store.config_by_name("shop_sorry") is None
