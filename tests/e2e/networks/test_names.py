"""What containers can look up, compared with Docker Swarm. Also all ways out of internal networks."""

import json
import socket
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path

import pytest

from pyswarm.tools.dev import Host
from tests.support.fixtures import spoils_fixtures
from tests.support.lab.cluster import Cluster, ignoring_errors, new_hosts
from tests.support.lab.containers import ANSWER, SERVER, Container, containers, python
from tests.support.lab.name_lookups import ASK, SERVE, Question, Reply, name_server, replies
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]

DOCKER = ("docker", "--host", "unix:///run/pyswarm/pyswarm.sock")
SLEEP = ("busybox", "sleep", "100000")
HERE, THERE = ("--constraint", "node.hostname==m1"), ("--constraint", "node.hostname==w1")
QUERIES = "/run/queries"
"""The file on each host with the names that its DNS server was asked for."""

COMPARED = {
    "web": ("--network", "name=back,alias=store", "--replicas", "2", "--hostname", "web-{{.Task.Slot}}"),
    "round": ("--network", "back", "--endpoint-mode", "dnsrr"),
    "empty": ("--network", "back", "--replicas", "0"),
    "client": ("--network", "back"),
}
SAME = None
TABLE: list[tuple[Question, str, str | None]] = [
    # The question, pyswarm's reply, and Docker Swarm's reply (see docs/reference/docker-differences.md).
    (Question("web"), "vip", SAME),
    (Question("web."), "vip", SAME),
    (Question("WeB"), "vip", SAME),
    (Question("web", tcp=True), "vip", SAME),
    (Question("web", edns=0), "vip", SAME),
    (Question("store"), "vip", SAME),
    (Question("web.back"), "vip", SAME),
    (Question("web.BACK"), "vip", "forwarded"),
    (Question("web.inside"), "forwarded", SAME),
    (Question("tasks.web"), "web1 web2", SAME),
    (Question("tasks.store"), "web1 web2", SAME),
    (Question("tasks.web.back"), "web1 web2", SAME),
    (Question("round"), "round1", SAME),
    (Question("tasks.round"), "round1", SAME),
    (Question("{task}"), "web1", SAME),
    (Question("{task}.back"), "web1", SAME),
    (Question("web.1"), "forwarded", SAME),
    (Question("{short_id}"), "web1", SAME),
    (Question("web-2"), "web2", SAME),
    (Question("web-2.back"), "web2", SAME),
    (Question("web", "AAAA"), "empty", SAME),
    (Question("web", "MX"), "empty", SAME),
    (Question("web", "TXT"), "empty", "forwarded"),
    (Question("web", "SRV"), "empty", "forwarded"),
    (Question("web", "TYPE65"), "empty", "forwarded"),
    (Question("web", "ANY"), "vip", "forwarded"),
    (Question("_http._tcp.web", "SRV"), "forwarded", SAME),
    (Question("{web1}", "PTR"), "{task}.back.", SAME),
    (Question("{web1}", "PTR", tcp=True), "{task}.back.", SAME),
    (Question("{vip}", "PTR"), "forwarded", SAME),
    (Question("7.2.0.192.in-addr.arpa", "PTR"), "forwarded", SAME),
    (Question("empty"), "unused_vip", "forwarded"),
    (Question("tasks.empty"), "empty", "forwarded"),
    (Question("unknown"), "forwarded", SAME),
    (Question("unknown", "MX"), "forwarded", SAME),
    (Question("www.example"), "forwarded outside", SAME),
    (Question("www.example", tcp=True), "forwarded outside", SAME),
    (Question("www.example", edns=0), "forwarded outside", SAME),
]


@pytest.fixture(scope="module")
def hosts() -> Iterator[Cluster]:
    """Return a cluster of m1 and w1. w2 is outside: it runs Docker Swarm, and the DNS server of all hosts."""
    with new_hosts(managers=1, workers=2) as found:
        outside = found.host("w2")
        for host in found.hosts:
            host.path("/run/resolv.conf").write_text(f"nameserver {outside.address}\n")
            host.run("mount", "--bind", "/run/resolv.conf", "/etc/resolv.conf")
        with name_server(outside.command(*python(SERVE, outside.address, QUERIES))):
            outside.path(QUERIES).touch()
            outside.run("docker", "swarm", "init", "--advertise-addr", outside.address)
            found.form(hosts=found.hosts[:2])
            found.pyswarm("m1", "network", "create", "--attachable", "back")
            found.pyswarm("m1", "network", "create", "--attachable", "--internal", "--ipv6", "inside")
            for name, flags in COMPARED.items():
                # The engine itself answers for the containers of its own node.
                create(found, name, *flags, *(HERE if name == "client" else THERE), *SLEEP)
            create(found, "server", "--network", "back", *THERE, *SERVER)
            yield found


def create(cluster: Cluster, name: str, *arguments: str) -> None:
    cluster.pyswarm("m1", "service", "create", "--detach", "--no-resolve-image", "--name", name, *arguments)


def create_in_swarm(host: Host) -> None:
    host.run("docker", "network", "create", "--driver", "overlay", "back")
    for name, flags in COMPARED.items():
        host.run("docker", "service", "create", "-d", "--no-resolve-image", "--name", name, *flags, *SLEEP)


def running(cluster: Cluster, service: str) -> Container:
    """Return the container of a service with one task."""
    (task,) = cluster.wait_running(service, 1)
    (host,) = (name for name, node in cluster.nodes().items() if node["ID"] == task["NodeID"])
    return Container(cluster.host(host), task["Status"]["ContainerStatus"]["ContainerID"][:12])


def attached(cluster: Cluster, name: str, *flags: str) -> Container:
    cluster.host("m1").run(*DOCKER, "run", "--detach", "--name", name, *flags, *SLEEP)
    return Container(cluster.host("m1"), name)


def ask(client: Container, *questions: Question) -> list[Reply]:
    return replies(client.python(ASK), questions)


def address_of(container: Container) -> str:
    (found,) = container.run("ip -4 -o address show eth0")
    return found.split()[3].partition("/")[0]


def lines(host: Host, *command: str) -> list[str]:
    return host.run(*command).stdout.decode().split()


def described(host: Host, *docker: str) -> tuple[dict[str, str], dict[str, str]]:
    """Wait for the services in COMPARED. Return the values for the names in TABLE, and a word for each address."""

    def tasks() -> list[str]:
        found = lines(host, *docker, "service", "ps", "--quiet", "web", "round", "client")
        shown = "{{.Status.State}},{{.ID}},{{.Slot}},{{.ServiceID}},{{range .NetworksAttachments}}{{.Addresses}}{{end}}"
        rows = lines(host, *docker, "inspect", "--type", "task", "--format", shown, *found) if found else []
        return rows if sum(row.startswith("running") for row in rows) == 4 else []

    rows = [row.split(",") for row in wait_for("the tasks run", tasks)]
    shown = "{{.ID}},{{.Spec.Name}},{{range .Endpoint.VirtualIPs}}{{.Addr}}{{end}}"
    services = [row.split(",") for row in lines(host, *docker, "service", "inspect", "--format", shown, *COMPARED)]
    names = {service_id: name for service_id, name, _ in services}
    ids = {f"{names[service]}{slot}": task_id for _, task_id, slot, service, _ in rows}
    addresses = {f"{names[service]}{slot}": address[1:].partition("/")[0] for _, _, slot, service, address in rows}
    virtual_ips = {name: address.partition("/")[0] for _, name, address in services}
    addresses |= {"vip": virtual_ips["web"], "unused_vip": virtual_ips["empty"]}
    shown = "{{.Status.ContainerStatus.ContainerID}}"
    web, client = lines(host, *docker, "inspect", "--type", "task", "--format", shown, ids["web1"], ids["client1"])
    values = {word: ip_address(address).reverse_pointer for word, address in addresses.items()}
    values |= {"task": f"web.1.{ids['web1']}", "short_id": web[:12], "client": client}
    return values, {address: word for word, address in addresses.items()}


@pytest.mark.parametrize("product", ["pyswarm", pytest.param("Docker Swarm", marks=pytest.mark.nightly)])
def test_each_kind_of_query_gets_the_reply_in_the_table(hosts: Cluster, product: str) -> None:
    host, docker = (hosts.host("m1"), DOCKER) if product == "pyswarm" else (hosts.host("w2"), ("docker",))
    if product == "Docker Swarm":
        create_in_swarm(host)
    values, words = described(host, *docker)
    words[hosts.host("w2").address] = "outside"
    client = Container(host, values["client"])
    wait_for("the tasks have names", lambda: len(client.resolve("tasks.web") | client.resolve("round")) == 3)

    def summary(reply: Reply) -> str:
        found = ["forwarded"] * reply.forwarded + sorted(words.get(value, value) for value in reply.values)
        return " ".join(found) or ("empty" if reply.code == "NOERROR" else reply.code)

    found = ask(client, *(question._replace(name=question.name.format(**values)) for question, _, _ in TABLE))
    assert {row[0]: summary(reply) for row, reply in zip(TABLE, found, strict=True)} == {
        question: (own if product == "pyswarm" else other or own).format(**values) for question, own, other in TABLE
    }
    assert found[0].ttl == (1 if product == "pyswarm" else 600)
    assert len({reply.values[0] for reply in ask(client, *[Question("tasks.web")] * 40)}) == 2
    cut, whole = ask(client, Question("long.example", "TXT"), Question("long.example", "TXT", tcp=True))
    assert (cut.truncated, whole.truncated, len(whole.values)) == (True, False, 1)


@pytest.mark.nightly
def test_long_list_of_addresses_is_truncated_over_udp_and_complete_over_tcp(hosts: Cluster) -> None:
    alias = ".".join(["a" * 60] * 4)
    for number in range(16):
        create(hosts, f"many{number}", "--network", f"name=back,alias={alias}", "--replicas", "0", "busybox")
    client = running(hosts, "client")
    wait_for("all addresses are known", lambda: len(ask(client, Question(alias, tcp=True))[0].values) == 16)
    cut, whole = ask(client, Question(alias), Question(alias, edns=0))
    assert (cut.truncated, whole.truncated, len(whole.values)) == (True, False, 16)
    hosts.pyswarm("m1", "service", "rm", *(f"many{number}" for number in range(16)))


@pytest.mark.nightly
def test_short_names_resolve_with_search_domains_and_ndots(hosts: Cluster) -> None:
    """The C library of busybox resolves the names."""
    options = {"search": ("--dns-search", "corp"), "five": ("--dns-option", "ndots:5", "--dns-search", "corp")}
    for name, flags in options.items():
        create(hosts, name, "--network", "back", *HERE, *flags, *SLEEP)
    clients = [running(hosts, name) for name in options]
    settings = hosts.host("m1").path("/run/resolv.conf")
    before = settings.read_text()
    settings.write_text(f"{before}search corp\noptions ndots:0\n")
    clients.append(attached(hosts, "inherits", "--network", "back"))
    settings.write_text(before)
    server = running(hosts, "server")
    for client in clients:
        wait_for("the name resolves", lambda client=client: client.ask("server") == {server.id})
        assert client.ask("tasks.server") == {server.id}
        assert "corp" in " ".join(client.run("grep search /etc/resolv.conf"))
    assert "pyswarm.internal" not in hosts.host("w2").path(QUERIES).read_text()


STACK = """
services:
  db:
    image: busybox
    command: [nc, -ll, -p, "80", -e, hostname]
    networks: [back]
    stop_grace_period: 0s
  app:
    image: busybox
    command: [sleep, "100000"]
    networks: [back]
networks:
  back:
    external: true
"""


def test_short_name_leads_to_the_own_stack(hosts: Cluster, tmp_path: Path) -> None:
    (file := tmp_path / "stack.yml").write_text(STACK)
    for stack in ("aa", "zz"):
        hosts.pyswarm("m1", "stack", "deploy", "-c", str(file), "--resolve-image", "never", "-d", stack)
    servers = {stack: running(hosts, f"{stack}_db").id for stack in ("aa", "zz")}
    stranger = running(hosts, "client")
    wait_for("other clients reach both", lambda: stranger.ask("db", 20) == set(servers.values()))
    for stack, server in servers.items():
        client = running(hosts, f"{stack}_app")
        for name in ("db", "tasks.db", "db.back"):
            wait_for("the task is announced", lambda client=client, name=name, own=server: own in client.ask(name))
            assert client.ask(name, 20) == {server}
    hosts.pyswarm("m1", "service", "scale", "--detach", "zz_db=0")
    wait_for("the own service has no tasks", lambda: not client.resolve("tasks.db"))
    assert client.reached([("db", ANSWER), ("aa_db", ANSWER)]) == {("aa_db", ANSWER)}


@pytest.mark.parametrize("mode", ["vip", "dnsrr"])
def test_health_check_reaches_its_own_task_by_the_name_of_the_service(hosts: Cluster, mode: str) -> None:
    """Until then, other clients find the task only by its hostname."""
    name = f"checked-{mode}"
    check = ("--health-cmd", f"nc -w 1 {name} {ANSWER} -e true && test -e /ready", "--health-interval", "200ms")
    flags = ("--endpoint-mode", mode, "--hostname", f"{mode}-{{{{.Task.Slot}}}}", "--health-start-period", "1h")
    create(hosts, name, "--network", "back", *HERE, *check, *flags, *SERVER)
    (task,) = containers(hosts, name, 1)
    wait_for("the task reaches itself", lambda: task.ask(name) == {f"{mode}-1"})
    targets = {(target, ANSWER) for target in (name, f"tasks.{name}", f"{mode}-1")}
    clients = [running(hosts, "client"), running(hosts, "round")]
    for client in clients:
        assert client.reached(targets) == {(f"{mode}-1", ANSWER)}
    task.run("touch /ready")
    for client in clients:
        wait_for("the task is healthy", lambda client=client: client.reached(targets) == targets)


@pytest.mark.nightly
def test_multicast_stays_on_one_node(hosts: Cluster) -> None:
    script = """if True:
        import socket, sys
        sock = socket.socket(type=socket.SOCK_DGRAM)
        sock.bind(("", 5000))
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton("239.1.2.3") + bytes(4))
        print(flush=True)
        print(sock.recv(100).decode())
    """
    send = """if True:
        import socket, sys
        for address in sys.argv[1:]:
            socket.socket(type=socket.SOCK_DGRAM).sendto(address.encode(), (address, 5000))
    """
    sender, far = running(hosts, "round"), running(hosts, "client")
    for receiver, arrives in ((running(hosts, "server"), True), (far, False)):
        address = address_of(receiver)
        with subprocess.Popen(receiver.python(script), stdout=subprocess.PIPE, text=True) as process:
            assert process.stdout.readline() == "\n"
            subprocess.run(sender.python(send, "239.1.2.3", address), check=True)
            assert process.stdout.readline().strip() == ("239.1.2.3" if arrives else address)


@pytest.fixture(scope="module")
def closed(hosts: Cluster) -> dict[str, Container]:
    """Return containers whose only network is `inside`. Start `open` too, which is in `back` and publishes ports."""
    own = ("--dns", hosts.host("w2").address)
    services = {"plain": (), "own": own, "published": ("--publish", f"8080:{ANSWER}")}
    for name, flags in services.items():
        create(hosts, name, "--network", "inside", *HERE, *flags, *SERVER)
    ports = ("--publish", f"8081:{ANSWER}", "--publish", f"mode=host,published=8082,target={ANSWER}")
    create(hosts, "open", "--network", "back", *HERE, *ports, *SERVER)
    found = {name: attached(hosts, name, "--network", "inside", *flags) for name, flags in (("c1", ()), ("c2", own))}
    found["late"] = attached(hosts, "late")
    hosts.host("m1").run(*DOCKER, "network", "connect", "inside", "late")
    hosts.host("m1").run(*DOCKER, "network", "disconnect", "bridge", "late")
    return found | {name: running(hosts, name) for name in services}


def test_no_query_leaves_an_internal_network(hosts: Cluster, closed: dict[str, Container]) -> None:
    for name, client in closed.items():
        secret = f"secret-{name}.example"
        known, *others = ask(client, Question("plain"), Question(secret), Question(secret, "TXT", tcp=True))
        assert (name, len(known.values), [reply.code for reply in others]) == (name, 1, ["SERVFAIL"] * 2)
    assert "secret" not in hosts.host("w2").path(QUERIES).read_text()


def test_no_connection_leaves_an_internal_network(hosts: Cluster, closed: dict[str, Container]) -> None:
    """A published port still answers."""
    networks = [hosts.api("m1").get(f"/networks/{name}")["IPAM"]["Config"] for name in ("inside", "ingress")]
    node = [hosts.host("m1").address, *(subnet["Gateway"] for subnets in networks for subnet in subnets)]
    targets = {(address, port) for address in node for port in (2377, 7947, 8081, 8082)}
    outside = {(hosts.host("w2").address, 2377), (hosts.host("w1").address, 8081)}
    assert running(hosts, "open").reached(outside) == outside
    with ThreadPoolExecutor() as threads:
        reached = threads.map(lambda name: (name, closed[name].reached(targets | outside)), closed)
    assert dict(reached) == {name: set() for name in closed}
    for host in hosts.hosts[:2]:
        wait_for("the port answers", lambda host=host: closed["published"].id in respond(host.address, 8080))
        assert running(hosts, "client").reached([(host.address, 8080)])


def test_container_with_another_network_looks_up_outside_names(hosts: Cluster) -> None:
    host = hosts.host("m1")
    host.run(*DOCKER, "network", "create", "local")
    for name, network, flags in (("c5", "local", ()), ("c6", "back", ("--dns", hosts.host("w2").address))):
        client = attached(hosts, name, "--network", "inside", *flags)
        host.run(*DOCKER, "network", "connect", network, name)
        assert ask(client, Question("www.example"))[0].forwarded


@pytest.mark.nightly
def test_dns_server_in_the_own_network_is_asked(hosts: Cluster) -> None:
    """The server is on another node, and comes before a server outside."""
    create(hosts, "resolver", "--network", "inside", *THERE, *SLEEP)
    server = running(hosts, "resolver")
    address = address_of(server)
    virtual_ips = hosts.api("m1").get("/services/resolver")["Endpoint"]["VirtualIPs"]
    virtual_ip = next(item["Addr"].partition("/")[0] for item in virtual_ips if "." in item["Addr"])
    outside = ("--dns", hosts.host("w2").address)
    create(hosts, "asks", "--network", "inside", "--dns", virtual_ip, *HERE, *SLEEP)
    create(hosts, "asks-too", "--network", "inside", "--network", "back", "--dns", address, *outside, *HERE, *SLEEP)
    clients = [attached(hosts, "c3", "--network", "inside", "--dns", address)]
    clients += [running(hosts, "asks"), running(hosts, "asks-too")]
    with name_server(server.python(SERVE, address, QUERIES)):
        for client in clients:
            found = ask(client, Question("www.example"), Question("www.example", tcp=True), Question("resolver"))
            assert [reply.values for reply in found] == [[address], [address], [virtual_ip]]


@pytest.mark.nightly
@spoils_fixtures
def test_chosen_dns_servers_are_asked_after_the_daemon_restarts(hosts: Cluster) -> None:
    """The server is chosen with `--dns` for an attached container, and in the engine's settings for a task."""
    other = hosts.host("w1")
    client = attached(hosts, "c4", "--network", "back", "--dns", other.address)
    hosts.stop_daemon("m1")
    hosts.start_daemons("m1")
    wait_for("the manager answers", ignoring_errors(hosts.nodes))
    create(hosts, "after", "--network", "back", *HERE, *SLEEP)
    running(hosts, "after")
    with name_server(other.command(*python(SERVE, other.address, QUERIES))):
        assert ask(client, Question("www.example"))[0].values == [other.address]
        hosts.host("m1").path("/etc/docker/daemon.json").write_text(json.dumps({"dns": [other.address]}))
        create(hosts, "last", "--network", "back", *HERE, *SLEEP)
        assert ask(running(hosts, "last"), Question("www.example"))[0].values == [other.address]


def respond(address: str, port: int) -> str:
    with suppress(OSError), socket.create_connection((address, port), 2) as connection:
        return connection.recv(100).decode()
    return ""
