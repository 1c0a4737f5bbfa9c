"""What clients and operators notice of one side. Each function returns texts by topic, without ids or durations."""

from collections import Counter
from collections.abc import Callable

from pyswarm.tools.dev import Host
from tests.e2e.beside_swarm.sides import Side
from tests.support.lab.cluster import fetch

Facts = dict[str, str]
Observer = Callable[[Side], Facts]

WEB = "web"
"""The global service. Its tasks are also the clients of all services."""
_NO_ANSWER = "no answer"
_VISIT = """
for service; do
    for address in $(nslookup -type=a $service. 2>/dev/null | sed -n '/^Name/,$s/^Address: //p'); do
        (timeout 3 wget -q -O /dev/null http://$address/ && echo $service answers || echo $service fails) 2>/dev/null &
    done
done
wait
"""


def of_servers(side: Side) -> Facts:
    return of_nodes(side) | of_containers(side) | of_clients(side)


def of_nodes(side: Side) -> Facts:
    """Return what `docker node ls` and `docker service ls` show."""
    nodes = side.ask("node ls --format '{{.Hostname}},{{.Status}},{{.ManagerStatus}}'")
    services = side.ask("service ls --format '{{.Name}},{{.Replicas}}'") if nodes else None
    if nodes is None or services is None:
        return {"commands": _NO_ANSWER}
    rows = sorted(line.split(",") for line in nodes)
    return {
        "commands": "answer",
        "nodes that are not ready": _listed([f"{name} {state}" for name, state, _ in rows if state != "Ready"]),
        "managers": _listed(sorted(role for _, _, role in rows if role)),
        **dict(_shown_replicas(side, line) for line in services),
    }


def _shown_replicas(side: Side, line: str) -> tuple[str, str]:
    """Compare a line like `web,2/3` with the containers that really run."""
    service, _, replicas = line.partition(",")
    surplus = int(replicas.partition("/")[0]) - len(side.containers(service))
    return f"shown replicas of {service}", "too many" if surplus > 0 else "too few" if surplus < 0 else "correct"


def of_containers(side: Side) -> Facts:
    """Return how many containers of each service really run, and how many of them have started since the event."""
    facts = {}
    for service in side.services:
        running = {container["Id"] for container in side.containers(service)}
        facts[f"containers of {service}"] = f"{len(running)}, {len(running - side.earlier_containers)} new"
    return facts


def of_clients(side: Side) -> Facts:
    """Return on which hosts the published port answers, and what a client on each host gets for each service's name."""
    visits = [_visit(side, host, container["Id"]) for host in side.hosts for container in side.containers(WEB, host)]
    facts = {"hosts with an open port": _listed([host.name for host in side.hosts if fetch(host.address, side.port)])}
    for service in side.services:
        facts[f"clients that reach {service}"] = str(sum(bool(visit[f"{service} answers"]) for visit in visits))
        facts[f"dead addresses of {service}"] = "some" if any(visit[f"{service} fails"] for visit in visits) else "none"
    facts[f"tasks of {WEB} that each client reaches"] = _listed(sorted(str(v[f"{WEB} answers"]) for v in visits))
    return facts


def _visit(side: Side, host: Host, container: str) -> Counter[str]:
    """Send a request to each address of each service. Count the lines `SERVICE answers` and `SERVICE fails`."""
    done = host.run("docker", "exec", container, "sh", "-c", _VISIT, "sh", *side.services, check=False)
    return Counter(done.stdout.decode().splitlines())


def of_shares(side: Side) -> Facts:
    """Return how the services share the nodes, regardless of which service has which share."""
    counts = sorted(len(side.containers(service)) for service in side.services)
    return {"containers of each service": _listed([str(count) for count in counts])}


def of_update(side: Side, service: str) -> Facts:
    state = "{{if .UpdateStatus}}{{.UpdateStatus.State}}{{end}}"
    return {f"update of {service}": side.docker(f"service inspect --format '{state}' {service}") or "none"}


def of_versions(side: Side, service: str) -> Facts:
    """Return the label `version` of the service's spec, and those of its containers."""
    version = "{{.Spec.TaskTemplate.ContainerSpec.Labels.version}}"
    running = sorted(container["Labels"]["version"] for container in side.containers(service))
    return {
        f"version of {service}": side.docker(f"service inspect --format '{version}' {service}"),
        f"running versions of {service}": _listed(running),
    }


def runs(side: Side, service: str) -> int:
    """Return how often a service with the script of `counting` has run."""
    file = side.managers[0].path(f"/srv/host/{side.name}-{service}")
    return len(file.read_text().splitlines()) if file.exists() else 0


def counting(side: Side, service: str) -> tuple[str, str]:
    """Return the flags and the script of a service that records each of its runs, and ends."""
    return "--mount type=bind,source=/srv/host,target=/runs", f"date >> /runs/{side.name}-{service}"


def _listed(words: list[str]) -> str:
    return ", ".join(words) or "none"
