"""Published ports with a host address, in the commands `pyswarm` and `docker` and in compose files."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from core.model import Endpoint
from manager.state.store import Transaction
from tests.support.commands.docker_cli import DockerCli
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster

BOTH = ["127.0.0.1:5432/tcp", "[::1]:5432/tcp"]


def ports(cluster: MemoryCluster, name: str = "db") -> list[str]:
    (service,) = (service for service in cluster.store.services() if service.spec.name == name)
    assert service.spec.endpoint is not None
    return [str(port.binding) for port in service.spec.endpoint.ports]


def create(name: str, *published: str, image: str = "nginx") -> tuple[str, ...]:
    flags = (f"--publish={text}" for text in published)
    return "service", "create", "--detach", "--no-resolve-image", "--name", name, *flags, image


def update(*flags: str) -> tuple[str, ...]:
    return "service", "update", "--detach", *flags, "db"


async def test_commands_show_the_host_addresses(pyswarm: PyswarmCli, cluster: MemoryCluster):
    await pyswarm(*create("db", "[0:0::1]:53-54:53-54/udp", "80:80", "host_ip=::ffff:127.0.0.1,published=81,target=81"))

    def allocate(tx: Transaction) -> None:
        (service,) = tx.services()
        tx.update(replace(service, endpoint=Endpoint(service.spec.endpoint.ports)))

    await cluster.write(allocate)
    listed = await pyswarm("service", "ls", "--format", "{{.Ports}}")
    assert listed.stdout == "*:80->80/tcp, 127.0.0.1:81->81/tcp, [::1]:53-54->53-54/udp\n"
    assert (
        " PublishedPort = 81\n  HostIP = 127.0.0.1\n" in (await pyswarm("service", "inspect", "--pretty", "db")).stdout
    )


async def test_updates_change_the_host_addresses_as_stated(pyswarm: PyswarmCli, cluster: MemoryCluster):
    await pyswarm(*create("db", "0.0.0.0:5432:5432"))
    for flags, expected in (
        (["--publish-add", "127.0.0.1:5432:5432"], BOTH[:1]),
        (["--publish-add", "[::1]:5432:5432"], BOTH),
        (["--force"], BOTH),
        (["--publish-rm", "127.0.0.1:5432:5432"], BOTH[1:]),
        (["--rollback"], BOTH),
        (["--publish-add", "0.0.0.0:5432:5432"], ["0.0.0.0:5432/tcp", BOTH[1]]),
        (["--rollback"], BOTH),
        (["--publish-rm", "5432"], []),
    ):
        await pyswarm(*update(*flags))
        assert ports(cluster) == expected, flags


async def test_dockers_command_opens_no_port_that_has_a_host_address(
    pyswarm: PyswarmCli, docker: DockerCli, cluster: MemoryCluster
):
    await pyswarm(*create("db", "127.0.0.1:5432:5432", "[::1]:5432:5432"))
    for command in (update("--env-add", "A=1"), ("service", "scale", "--detach", "db=2")):
        await docker(*command)
        assert ports(cluster) == BOTH
    await docker(*update("--publish-add", "8080:80"))
    assert sorted(ports(cluster)) == sorted([*BOTH, "8080/tcp"])
    for changed in ("5433:5432", "5432:5433", "published=5432,target=5432,mode=host"):
        refused = await docker.run(*update("--publish-rm", "5432", "--publish-add", changed))
        assert "would open it on all addresses" in refused.stderr
    await docker(*update("--publish-rm", "5432"))
    assert ports(cluster) == ["8080/tcp"]


@pytest.mark.parametrize(
    ("other", "refusal"),
    [
        ("127.0.0.2:80:80", ""),
        ("[::]:80:80", ""),
        ("host_ip=127.0.0.2,published=80,target=80,mode=host", ""),
        ("80:80", "port '127.0.0.1:80' is already in use by service 'db'"),
        ("0.0.0.0:80:80", "port '127.0.0.1:80' is already in use by service 'db'"),
        ("host_ip=127.0.0.1,published=80,target=80,mode=host", "is already in use by service 'db'"),
        ("81:80 127.0.0.1:81:80", "127.0.0.1:81/tcp overlaps with 81/tcp"),
        ("127.0.0.1:81:81/sctp", "work only for IPv4 clients on other hosts"),
    ],
)
async def test_ports_conflict_only_on_overlapping_addresses(
    pyswarm: PyswarmCli, cluster: MemoryCluster, other: str, refusal: str
):
    await pyswarm(*create("db", "127.0.0.1:80:80"))
    result = await pyswarm.run(*create("other", *other.split()))
    assert bool(result.exit) == bool(refusal), result.stderr
    assert refusal in result.stderr


async def test_user_is_warned_of_unknown_addresses(pyswarm: PyswarmCli, cluster: MemoryCluster):
    assert (await pyswarm(*create("local", "127.0.0.1:80:80"))).stderr == ""
    warnings = (await pyswarm(*create("db", "192.0.2.77:80:80"))).stderr
    assert "no node advertises 192.0.2.77" in warnings


async def test_stack_follows_the_host_addresses_in_its_file(
    pyswarm: PyswarmCli, docker: DockerCli, cluster: MemoryCluster, tmp_path: Path
):
    file = tmp_path / "s.yml"
    deploy = ("stack", "deploy", "--detach", "--resolve-image=never", "-c", str(file), "s")
    short = "services:\n  db: {image: postgres, ports: ['127.0.0.1:5432:5432']}\n"
    file.write_text(short)
    await docker(*deploy)  # like earlier versions of pyswarm, Docker's command drops the address
    assert ports(cluster, "s_db") == ["5432/tcp"]
    planned = await pyswarm.run("stack", "plan", "-c", str(file), "s")
    assert 'Ports: ["5432:5432/tcp"] -> ["127.0.0.1:5432:5432/tcp"]' in planned.stdout

    await pyswarm(*deploy)
    assert ports(cluster, "s_db") == BOTH[:1]
    await docker(*deploy)
    assert ports(cluster, "s_db") == BOTH[:1]

    file.write_text("services:\n  db: {image: postgres, ports: ['0.0.0.0:5432:5432']}\n")
    await pyswarm(*deploy)
    assert ports(cluster, "s_db") == ["0.0.0.0:5432/tcp"]
    await pyswarm("stack", "rollback", "--detach", "s")
    assert ports(cluster, "s_db") == BOTH[:1]

    long = "  b: {image: postgres, ports: [{host_ip: '%s', published: 5432, target: 1}]}\n"
    for address, refusal in (("0.0.0.0", "port 0.0.0.0:5432 is already in use"), ("db", "invalid host address")):
        file.write_text(short + long % address)
        refused = await pyswarm.run(*deploy)
        assert "services.b.ports[0]" in refused.stderr
        assert refusal in refused.stderr
    file.write_text(short + long % "[::1]")
    await pyswarm(*deploy)
    assert ports(cluster, "s_b") == BOTH[1:]


DEPLOY = ("stack", "deploy", "--detach", "--resolve-image=never", "-c", "-", "s")


def file_with(image: str, port: str) -> str:
    return f"{{version: '3.8', services: {{db: {{image: '{image}', ports: [{port}]}}}}}}"


@pytest.mark.parametrize(
    ("image", "port", "binding"),
    [
        ("postgres:18", "'5432:5432'", "127.0.0.1:5432/tcp"),
        ("own/build", "'13306:3306'", "127.0.0.1:13306/tcp"),
        ("own/pooler", "'6432:6432'", "127.0.0.1:6432/tcp"),
        ("docker.elastic.co/elasticsearch/elasticsearch:9", "'9200:9200'", "127.0.0.1:9200/tcp"),
        ("memcached", "'11211:11211/udp'", "127.0.0.1:11211/udp"),
        ("redis", "{target: 6379, published: 6379, mode: host}", "127.0.0.1:6379/tcp"),
        ("postgres", "'0.0.0.0:5432:5432'", "0.0.0.0:5432/tcp"),
        ("rabbitmq", "'5672:5672'", "5672/tcp"),
        ("nginx", "'5432:80'", "5432/tcp"),
    ],
)
async def test_only_a_databases_port_without_an_address_is_published_on_loopback(
    pyswarm: PyswarmCli, cluster: MemoryCluster, image: str, port: str, binding: str
) -> None:
    for _ in range(2):
        await pyswarm(*DEPLOY, stdin=file_with(image, port))
        assert ports(cluster, "s_db") == [binding]


@pytest.mark.parametrize(
    ("image", "port", "binding"),
    [
        ("postgres", "15433:5432", "127.0.0.1:15433/tcp"),
        ("own/build", "published=13306,target=3306,mode=host", "127.0.0.1:13306/tcp"),
        ("postgres", "0.0.0.0:15433:5432", "0.0.0.0:15433/tcp"),
        ("rabbitmq", "5672:5672", "5672/tcp"),
    ],
)
async def test_commands_publish_a_databases_port_as_a_file_does(
    pyswarm: PyswarmCli, cluster: MemoryCluster, image: str, port: str, binding: str
) -> None:
    created = await pyswarm(*create("db", port, image=image))
    assert ports(cluster) == [binding]
    await pyswarm(*update("--publish-rm", port))
    updated = await pyswarm(*update("--publish-add", port))
    assert ports(cluster) == [binding]
    for result in (created, updated):
        assert ("on 127.0.0.1 only; to open it, write" in result.stderr) == binding.startswith("127.")


async def test_any_closed_port_stays_closed_under_another_number(pyswarm: PyswarmCli, cluster: MemoryCluster):
    await pyswarm(*create("db", "127.0.0.1:7001:7001", image="own"))
    await pyswarm(*update("--publish-add", "7002:7001"))
    assert ports(cluster) == ["127.0.0.1:7001/tcp", "127.0.0.1:7002/tcp"]


async def test_databases_port_stays_closed_when_its_number_changes(pyswarm: PyswarmCli, cluster: MemoryCluster) -> None:
    await pyswarm(*create("db", "127.0.0.1:15440:5432", image="postgres"))
    await pyswarm(*update("--publish-rm", "5432", "--publish-add", "15441:5432"))
    assert ports(cluster) == ["127.0.0.1:15441/tcp"]


async def test_open_port_of_a_database_stays_and_is_a_risk_until_a_command_names_an_address(
    pyswarm: PyswarmCli, docker: DockerCli, cluster: MemoryCluster
) -> None:
    await docker(*create("db", "5432:5432", image="postgres"))
    await pyswarm(*update("--env-add", "A=1"))
    refused = await pyswarm.run(*update("--publish-add", "5432:5432"))
    assert "write 127.0.0.1:5432:5432 to close it, or 0.0.0.0:5432:5432 to keep it open" in refused.stderr
    assert ports(cluster) == ["5432/tcp"]
    risk = "db is a database or cache, and its port 5432 is open"
    assert risk in (await pyswarm.run("status")).stdout
    await pyswarm(*update("--publish-add", "0.0.0.0:5432:5432"))
    assert risk not in (await pyswarm.run("status")).stdout


def file_on_host_network(image: str, port: str = "") -> str:
    return file_with(image, port).replace("ports:", "network_mode: host, ports:")


@pytest.mark.parametrize(("image", "port"), [("postgres", ""), ("postgres", "'5432:5432'"), ("own", "'5432:5432'")])
async def test_closed_database_moves_to_the_hosts_network_only_if_the_file_opens_it(
    pyswarm: PyswarmCli, cluster: MemoryCluster, image: str, port: str
) -> None:
    await pyswarm(*DEPLOY, stdin=file_with(image, port))
    index = cluster.store.index
    refused = await pyswarm.run(*DEPLOY, stdin=file_on_host_network(image, port))
    assert (refused.exit, cluster.store.index) == (1, index)
    assert "would open this database or cache to other hosts" in refused.stderr
    moved = await pyswarm(*DEPLOY, stdin=file_on_host_network(image, "'0.0.0.0:5432:5432'"))
    assert "closes its published" not in moved.stdout + moved.stderr
    assert cluster.store.service_by_name("s_db").spec.task.node_networks == ("host",)


@pytest.mark.parametrize(
    ("keys", "dockerfile", "is_database"),
    [
        ({"build": "."}, "FROM postgres:17", True),
        ({"build": {"context": ".", "args": {"BASE": "redis"}}}, "FROM $BASE AS base\nFROM base", True),
        ({"build": "."}, "FROM postgres AS tools\nFROM python\nCOPY --from=tools /bin/psql /bin", False),
        ({"build": "."}, 'FROM debian\nCMD ["redis-server", "--port", "7000"]', True),
        ({"image": "own", "command": "sh -c 'exec redis-server --port 7000'"}, "", True),
        ({"image": "own", "volumes": ["/var/lib/postgresql/data"]}, "", True),
        ({"image": "postgres", "command": "pg_dump -h localhost"}, "", False),
    ],
)
@pytest.mark.usefixtures("cluster")
async def test_database_in_an_own_image_stays_closed(pyswarm: PyswarmCli, tmp_path, keys, dockerfile, is_database):
    file = tmp_path / "compose.yml"
    file.write_text(json.dumps({"services": {"db": keys | {"network_mode": "host"}}}))
    (tmp_path / "Dockerfile").write_text(dockerfile)
    plan = await pyswarm.run("stack", "plan", "--resolve-image=never", "-c", str(file), "s")
    assert ("would open this database" in plan.stderr) == is_database


async def test_port_of_a_known_server_in_an_own_image_is_closed(pyswarm: PyswarmCli, cluster: MemoryCluster):
    server = ("redis-server", "--port", "7000")
    await pyswarm(*create("db", "7000:7000", image="own"), *server)
    service = {"image": "own", "command": server, "ports": ["7001:7000"]}
    await pyswarm(*DEPLOY, stdin=json.dumps({"services": {"db": service}}))
    assert ports(cluster) + ports(cluster, "s_db") == ["127.0.0.1:7000/tcp", "127.0.0.1:7001/tcp"]


@pytest.mark.parametrize(("port", "exit_code"), [("6381:6381", 1), ("0.0.0.0:6381:6381", 0), ("8080:80", 0)])
@pytest.mark.usefixtures("cluster")
async def test_port_of_a_main_service_opens_no_database_in_its_sidecar(pyswarm: PyswarmCli, port, exit_code):
    cache = {"image": "redis", "network_mode": "service:web", "command": "redis-server --port 6381"}
    text = json.dumps({"services": {"web": {"image": "web", "ports": [port]}, "cache": cache}})
    result = await pyswarm.run(*DEPLOY, stdin=text)
    assert (result.exit, "give it the address 127.0.0.1" in result.stderr) == (exit_code, bool(exit_code))


@pytest.mark.usefixtures("cluster")
async def test_main_service_takes_no_database_to_the_hosts_network(pyswarm: PyswarmCli):
    cache = {"image": "redis", "network_mode": "service:web"}
    text = json.dumps({"services": {"web": {"image": "web", "network_mode": "host"}, "cache": cache}})
    refused = await pyswarm.run(*DEPLOY, stdin=text)
    assert (refused.exit, "would open the database or cache in this service's sidecar" in refused.stderr) == (1, True)


async def test_commands_move_a_database_to_the_hosts_network_only_if_they_open_its_port(
    pyswarm: PyswarmCli, cluster: MemoryCluster
) -> None:
    await pyswarm(*create("db", image="postgres"))
    index = cluster.store.index
    for command in (update("--network-add=host"), (*create("new")[:-1], "--network=host", "postgres")):
        refused = await pyswarm.run(*command)
        assert (refused.exit, cluster.store.index) == (1, index)
        assert "would open this database or cache to other hosts" in refused.stderr
    await pyswarm(*update("--network-add=host", "--publish-add=0.0.0.0:5432:5432"))
    assert cluster.store.service_by_name("db").spec.task.node_networks == ("host",)


async def test_database_stays_on_the_hosts_network_but_no_rollback_returns_it_there(
    pyswarm: PyswarmCli, cluster: MemoryCluster
) -> None:
    refused = await pyswarm.run(*DEPLOY, stdin=file_on_host_network("postgres:17"))
    assert (refused.exit, "would open this database" in refused.stderr) == (1, True)
    await pyswarm(*DEPLOY, stdin=file_on_host_network("postgres:17", "'0.0.0.0:5432:5432'"))
    await pyswarm(*DEPLOY, stdin=file_on_host_network("postgres:17.1"))
    await pyswarm(*DEPLOY, stdin=file_with("postgres:17.1", ""))
    refused = await pyswarm.run("stack", "rollback", "--detach", "s")
    assert refused.exit == 1
    assert "would open s_db to other hosts" in refused.stderr
    assert cluster.store.service_by_name("s_db").spec.task.node_networks == ()


@pytest.mark.parametrize("address", ["127.0.0.1", "0.0.0.0"])
async def test_open_port_of_a_database_stays_until_the_file_names_an_address(
    pyswarm: PyswarmCli, docker: DockerCli, cluster: MemoryCluster, address: str
) -> None:
    await docker(*DEPLOY, stdin=file_with("postgres", "'5432:5432'"))
    index = cluster.store.index
    refused = await pyswarm.run(*DEPLOY, stdin=file_with("postgres", "'5432:5432'"))
    assert (refused.exit, cluster.store.index) == (1, index)
    assert "write 127.0.0.1:5432:5432 to close it, or 0.0.0.0:5432:5432 to keep it open" in refused.stderr
    await pyswarm(*DEPLOY, stdin=file_with("postgres", f"'{address}:5432:5432'"))
    assert ports(cluster, "s_db") == [f"{address}:5432/tcp"]


@pytest.mark.parametrize(
    ("before", "present", "after"),
    [
        ("5432:5432", "'127.0.0.1:5432:5432'", "127.0.0.1:5432/tcp"),
        ("0.0.0.0:5432:5432", "'127.0.0.1:5432:5432'", "127.0.0.1:5432/tcp"),
        ("0.0.0.0:5432:5432", "'127.0.0.1:15432:5432'", "127.0.0.1:5432/tcp"),
        ("0.0.0.0:5432:5432", "", "127.0.0.1:5432/tcp"),
        ("0.0.0.0:5432:5432", "'192.0.2.7:5432:5432'", "192.0.2.7:5432/tcp"),
        ("192.0.2.7:5432:5432", "'127.0.0.1:5432:5432'", "127.0.0.1:5432/tcp"),
        ("192.0.2.7:5432:5432", "'192.0.2.8:5432:5432'", "192.0.2.7:5432/tcp"),
        ("0.0.0.0:5432:5432", "'0.0.0.0:15432:5432'", "0.0.0.0:5432/tcp"),
    ],
)
async def test_rollback_does_not_open_a_databases_port_again(
    pyswarm: PyswarmCli, docker: DockerCli, cluster: MemoryCluster, before: str, present: str, after: str
) -> None:
    client = docker if before == "5432:5432" else pyswarm
    await client(*DEPLOY, stdin=file_with("postgres:17", f"'{before}'"))
    await pyswarm(*DEPLOY, stdin=file_with("postgres:17.1", present))
    await pyswarm("stack", "rollback", "--detach", "s")
    assert cluster.store.service_by_name("s_db").spec.task.container.image == "postgres:17"
    assert ports(cluster, "s_db") == [after]


async def test_rollback_of_only_the_address_leaves_a_databases_port_closed(
    pyswarm: PyswarmCli, cluster: MemoryCluster
) -> None:
    for address in ("0.0.0.0", "127.0.0.1"):
        await pyswarm(*DEPLOY, stdin=file_with("postgres", f"'{address}:15440:5432'"))
    refused = await pyswarm.run("stack", "rollback", "--detach", "s")
    assert "would only open a port of s_db" in refused.stderr
    assert ports(cluster, "s_db") == ["127.0.0.1:15440/tcp"]


async def test_rollback_of_a_service_does_not_open_a_databases_port_again(
    pyswarm: PyswarmCli, cluster: MemoryCluster
) -> None:
    await pyswarm(*create("db", "0.0.0.0:5432:5432", image="postgres"))
    await pyswarm(*update("--publish-add", "127.0.0.1:5432:5432", "--env-add", "A=1"))
    await pyswarm("service", "rollback", "--detach", "db")
    assert ports(cluster) == BOTH[:1]
    assert not cluster.store.service_by_name("db").spec.task.container.env
    await pyswarm(*update("--publish-add", "0.0.0.0:5432:5432"))
    await pyswarm(*update("--publish-add", "127.0.0.1:5432:5432"))
    refused = await pyswarm.run("service", "rollback", "--detach", "db")
    assert "would only open a port of db" in refused.stderr
