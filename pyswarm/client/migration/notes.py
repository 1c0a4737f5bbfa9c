"""Describes what will be different after a migration, although it does not prevent a copy."""

from collections import Counter
from collections.abc import Iterator, Sequence

from core.settings.network_options import ENCRYPTED, MTU, is_encrypted
from core.settings.sidecars import SIDECAR_OF
from core.settings.socket_mounts import service_notes
from core.units import format_size
from pyswarm.client.migration.copies import node_id_constraints, original, with_assigned_ports
from pyswarm.client.migration.handover import has_host_ports, is_idle, ports_of
from pyswarm.client.migration.mounts import data_of
from pyswarm.client.migration.nodes import hostname, hostnames, matching_nodes
from pyswarm.client.migration.state import Phase, State, labels_of, stack_of
from pyswarm.client.migration.tasks import replicas_of, running_tasks
from pyswarm.client.workloads import main_of
from pyswarm.common import api

NEVER_COPIED = (
    "These never carry over: ids, addresses in networks, logs, the history of tasks, specs for rollbacks, join tokens "
    "and the root certificate."
)


def notes(state: State) -> list[str]:
    """Return one text for each difference. Each begins with its object, and says what to do."""
    services = (note for name in state.swarm.services for note in _of_service(state, name))
    return [
        *_of_settings(state),
        *_of_nodes(state),
        *_of_memory(state),
        *_of_networks(state),
        *services,
        *_of_rest(state),
    ]


def _of_settings(state: State) -> Iterator[str]:
    specs = [cluster.settings.get("Spec") or {} if cluster.settings else api.ClusterSpec() for cluster in state]
    locks, own_locks = ((spec.get("EncryptionConfig") or {}).get("AutoLockManagers") for spec in specs)
    if locks and not own_locks:
        yield "cluster: Swarm locks its keys, and pyswarm does not: run `pyswarm update --autolock=true`"
    limit, own_limit = ((spec.get("Orchestration") or {}).get("TaskHistoryRetentionLimit") for spec in specs)
    if limit is not None and limit != own_limit:
        yield f"cluster: the limit of the task history differs: run `pyswarm update --task-history-limit {limit}`"
    driver, own_driver = ((spec.get("TaskDefaults") or {}).get("LogDriver") for spec in specs)
    if driver and driver != own_driver:
        yield f"cluster: Swarm's default log driver {driver.get('Name')} is not copied: set it in the services"


def _of_nodes(state: State) -> Iterator[str]:
    nodes = matching_nodes(state)
    for swarm_node in sorted(state.swarm.nodes, key=hostname):
        name, spec, node = hostname(swarm_node), swarm_node["Spec"], nodes.get(swarm_node["ID"])
        if node is None:
            yield (
                f"node {name} is no node of pyswarm, so its labels and volumes are not available: run `pyswarm join` "
                "there. If it is gone for good, remove it with `docker node rm`"
            )
            continue
        if spec["Role"] != node["Spec"]["Role"]:
            command = "promote" if spec["Role"] == "manager" else "demote"
            yield (
                f"node {name} is a {spec['Role']} only in Swarm, which matters for constraints on node.role: run "
                f"`pyswarm node {command} {name}`"
            )
        if _generic_resources(swarm_node) - _generic_resources(node):
            yield f"node {name} has generic resources only in Swarm: start its daemon with --generic-resource"


def _generic_resources(node: api.Node) -> set[str]:
    resources = (node.get("Description") or {}).get("Resources") or {}
    generic = resources.get("GenericResources") or ()
    return {
        found["Kind"]
        for item in generic
        if (found := item.get("NamedResourceSpec") or item.get("DiscreteResourceSpec"))
    }


def node_differences(state: State) -> Iterator[str]:
    """Yield the labels and availabilities that differ between the clusters. A copy leaves these to the user."""
    nodes = matching_nodes(state)
    for swarm_node in sorted(state.swarm.nodes, key=hostname):
        if node := nodes.get(swarm_node["ID"]):
            different = sorted({key for key, _ in labels_of(swarm_node).items() ^ labels_of(node).items()})
            parts = [f"the label {key}" for key in different if not key.startswith("pyswarm.")]
            parts += ["its availability"] if swarm_node["Spec"]["Availability"] != node["Spec"]["Availability"] else []
            if parts:
                yield (
                    f"node {hostname(node)} differs from Swarm's in {', '.join(parts)}: if that is not intended, use "
                    "`pyswarm node update`"
                )


def _of_memory(state: State) -> Iterator[str]:
    """Yield the nodes that lack memory while a stack runs twice. Neither scheduler knows the other's reservations."""
    stacks = {service["ID"]: stack_of(service) for service in state.swarm.services.values()}
    reserved: dict[str, Counter[str]] = {node["ID"]: Counter() for node in state.swarm.nodes}
    for task in state.swarm.tasks:
        if task["Status"]["State"] == "running" and task["ServiceID"] in stacks and task["NodeID"] in reserved:
            reservations = (task["Spec"].get("Resources") or {}).get("Reservations") or {}
            reserved[task["NodeID"]][stacks[task["ServiceID"]]] += reservations.get("MemoryBytes", 0)
    for node in sorted(state.swarm.nodes, key=hostname):
        memory = ((node.get("Description") or {}).get("Resources") or {}).get("MemoryBytes", 0)
        for stack, size in sorted(reserved[node["ID"]].items()):
            if size and (needed := reserved[node["ID"]].total() + size) > memory:
                yield (
                    f"node {hostname(node)} has {format_size(memory)} of memory, but up to {format_size(needed)} are "
                    f"reserved while {stack} runs in both clusters: move its large services with --stop-first"
                )


def _of_networks(state: State) -> Iterator[str]:
    own_ingress = next((network for network in state.own.networks.values() if network.get("Ingress")), None)
    for name, network in state.swarm.networks.items():
        options = network.get("Options") or {}
        if ENCRYPTED in options and not is_encrypted(options):
            yield (
                f"network {name} has {ENCRYPTED}={options[ENCRYPTED]}. Swarm encrypts it anyway, and pyswarm does not: "
                f"to keep the encryption, create it in pyswarm with --opt {ENCRYPTED} before the copy"
            )
        copy = own_ingress if network.get("Ingress") else state.own.networks.get(name)
        if not copy:
            continue
        different = [key for key in ("Attachable", "EnableIPv6") if network.get(key) and not copy.get(key)]
        different += [f"{MTU}={options[MTU]}"] if options.get(MTU) not in (None, _options(copy).get(MTU)) else []
        if different:
            yield (
                f"network {name} has {' and '.join(different)} only in Swarm: if that matters, remove pyswarm's "
                f"{copy['Name']} and create it again"
            )


def _options(network: api.Network) -> api.Labels:
    return network.get("Options") or {}


def _of_service(state: State, name: str) -> Iterator[str]:
    phase, service, spec = state.phase(name), state.swarm.services[name], original(state, name)
    if phase is Phase.IN_BOTH:
        yield (
            f"service {name} is active in both clusters, so it is not copied. If a move was interrupted, repeat it. "
            "If pyswarm's service is another one, remove it"
        )
    if phase not in (Phase.NOT_COPIED, Phase.COPIED):
        return
    if is_idle(state, name):
        yield (
            f"service {name} is a job or has finished, so it stays stopped after a move: to run it, deploy its stack, "
            f"or see `pyswarm service explain {name}`"
        )
    if main := main_of(spec):
        yield (
            f"service {name} has the label {SIDECAR_OF}, which Swarm ignores. In pyswarm it runs beside each task of "
            f"{main}: give both the same number of replicas before the move, or remove the label and copy again"
        )
    if (update := (service.get("UpdateStatus") or {}).get("State")) in ("updating", "paused", "rollback_paused"):
        yield (
            f"service {name} has an unfinished update in Swarm ({update}), and only its newest spec is copied: finish "
            "the update or roll it back, then copy again"
        )
    container = spec["TaskTemplate"]["ContainerSpec"]
    mounts = container.get("Mounts") or ()
    for mount in mounts:
        if mount.get("Type") == "volume" and not mount.get("Source"):
            yield (
                f"service {name} has an anonymous volume at {mount['Target']}, which will start empty: to keep its "
                "data, copy that into a named volume"
            )
    sources = [mount["Source"] for mount in mounts if mount.get("Type") == "bind"]
    yield from service_notes(name, container.get("Labels") or {}, sources)
    yield from _of_placement(state, name, spec)
    for stated, port in zip(ports_of(service["Spec"]), ports_of(with_assigned_ports(service)), strict=True):
        if stated != port:
            yield (
                f"service {name} keeps the port {port['PublishedPort']} that Swarm has chosen: write that number into "
                "the compose file"
            )


def _of_placement(state: State, name: str, spec: api.ServiceSpec) -> Iterator[str]:
    hosts = hostnames(state.swarm)
    for match in node_id_constraints(spec):
        if match[2] in hosts:
            yield (
                f"service {name} has the constraint {match[0]}. Its copy has pyswarm's id of that node, but your "
                f"compose file needs node.hostname{match[1]}{hosts[match[2]]} before you deploy it to pyswarm"
            )
    used = sorted({hosts[task["NodeID"]] for task in running_tasks(state.swarm, name) if task["NodeID"] in hosts})
    is_free = not (spec["TaskTemplate"].get("Placement") or {}).get("Constraints") and replicas_of(spec) is not None
    if has_host_ports(spec) and is_free and 0 < len(used) < len(hosts) and not any(d.is_local for d in data_of(spec)):
        yield (
            f"service {name} has a port in mode host on {', '.join(used)}, but can start on other nodes in pyswarm: if "
            "clients need these machines, give it constraints in Swarm, and copy again"
        )


def _of_rest(state: State) -> Iterator[str]:
    for name in state.own.services:
        if state.phase(name) is Phase.REMOVED:
            yield f"service {name} is no longer in Swarm: remove its stopped copy with `pyswarm service rm {name}`"


def of_other_runtimes(state: State, plugins: Sequence[api.Service], attachments: Sequence[api.Task]) -> Iterator[str]:
    """Yield the notes for Swarm's services that install plugins, and for its tasks that stand for containers."""
    for service in plugins:
        yield f"service {service['Spec']['Name']} manages a plugin, and is not copied: use `docker plugin install`"
    nodes = hostnames(state.swarm)
    for task in attachments:
        if task["DesiredState"] == "running":
            container = task["Spec"]["NetworkAttachmentSpec"]["ContainerID"][:12]
            networks = ", ".join(item["Network"]["Spec"]["Name"] for item in task.get("NetworksAttachments") or ())
            yield (
                f"container {container} on {nodes.get(task['NodeID'], task['NodeID'])} belongs to no service, and "
                f"stays in Swarm's network {networks}: after the move, create it again through pyswarm's socket"
            )
