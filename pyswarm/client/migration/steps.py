"""Decides what `migrate copy` does with each object of Swarm, and which objects it cannot copy."""

import shlex
from collections.abc import Collection, Iterator, Mapping, Sequence
from enum import StrEnum
from typing import NamedTuple

from core.settings.network_options import is_encrypted
from pyswarm.client.migration.copies import (
    SOURCE_LABEL,
    files_of,
    fixed_subnets,
    is_outdated,
    network_body,
    network_references,
    node_id_constraints,
    original,
    translated,
)
from pyswarm.client.migration.nodes import hostname, hostnames, matching_nodes
from pyswarm.client.migration.state import ClusterState, Phase, State, labels_of
from pyswarm.client.stopping import is_stopped, resumed
from pyswarm.common import api
from pyswarm.common.references import NAME_KEY, NOUNS, file_references
from pyswarm.common.spec_changes import changes, other_versions

Key = tuple[str, str]
"""The noun and the name of an object."""


class Action(StrEnum):
    CREATE = "+"
    UPDATE = "~"
    COMPARE = "?"
    """For a secret or config of pyswarm that has the name of Swarm's, but is no copy."""
    REFUSE = "!"


class Step(NamedTuple):
    action: Action
    noun: str
    name: str
    """For a node: its id in Swarm, because hostnames need not be unique."""
    details: Sequence[str] = ()
    """The changes of an update. For a refusal: the reason, and what to do."""

    @property
    def key(self) -> Key:
        return self.noun, self.name


def copy_steps(state: State, refusals: Mapping[Key, str]) -> list[Step]:
    """Return a step for each object whose copy is missing or outdated. Services are last.

    `refusals` has further reasons not to copy objects, such as the daemon's errors.
    """

    def checked(step: Step) -> Step:
        return _refusal(*step.key, refusals[step.key]) if step.key in refusals else step

    files = [step for noun in NOUNS for step in _file_steps(state, noun)]
    steps = list(map(checked, (*_node_steps(state), *_network_steps(state), *files)))
    refused = {step.key for step in steps if step.action is Action.REFUSE}
    return steps + list(map(checked, _service_steps(state, refused)))


def _refusal(noun: str, name: str, *reasons: str) -> Step:
    return Step(Action.REFUSE, noun, name, reasons)


def node_spec(state: State, swarm_node: api.Node, node: api.Node) -> api.NodeSpec:
    """Return the spec of pyswarm's `node` with the labels and the availability of Swarm's.

    Once a service is active in pyswarm, only add labels: a repeated copy must not undo the user's changes, or drain.
    """
    spec = node["Spec"]
    if not all(is_stopped(service["Spec"]) for service in state.own.services.values()):
        return {**spec, "Labels": {**labels_of(swarm_node), **labels_of(node)}}
    labels = {**labels_of(node), **labels_of(swarm_node)}
    return {**spec, "Labels": labels, "Availability": swarm_node["Spec"]["Availability"]}


def _node_steps(state: State) -> Iterator[Step]:
    nodes = matching_nodes(state)
    for swarm_node in sorted(state.swarm.nodes, key=hostname):
        if node := nodes.get(swarm_node["ID"]):
            spec = node_spec(state, swarm_node, node)
            details = [
                f"label {key}={value}" for key, value in sorted(spec["Labels"].items() - labels_of(node).items())
            ]
            if spec["Availability"] != node["Spec"]["Availability"]:
                details.append(f"availability {spec['Availability']}")
            if details:
                yield Step(Action.UPDATE, "node", swarm_node["ID"], details)


def _network_steps(state: State) -> Iterator[Step]:
    for name, network in state.swarm.networks.items():
        if network.get("Ingress") or name in ("bridge", "host"):
            continue
        if copy := state.own.networks.get(name):
            if lacking := " and not ".join(_lacking_protections(network, copy)):
                advice = f"remove it with `pyswarm network rm {name}`, after the services that use it"
                yield _refusal("network", name, f"pyswarm's network of this name is not {lacking}: {advice}")
        elif subnets := fixed_subnets(state.swarm, network):
            yield _refusal(
                "network",
                name,
                f"its subnet {', '.join(subnets)} is fixed, and an engine cannot have a subnet twice. Create the "
                f"network with another subnet, and put that into the compose file: {_create_command(network)}",
            )
        else:
            yield Step(Action.CREATE, "network", name)


def _lacking_protections(network: api.Network, copy: api.Network) -> Iterator[str]:
    if network.get("Internal") and not copy["Internal"]:
        yield "internal"
    if is_encrypted(network.get("Options") or {}) and not is_encrypted(copy.get("Options") or {}):
        yield "encrypted"


def _create_command(network: api.Network) -> str:
    body = network_body(network)
    switches = {"Internal": "--internal", "Attachable": "--attachable", "EnableIPv6": "--ipv6"}
    flags = [flag for key, flag in switches.items() if body.get(key)]
    flags += [f"--opt={key}={value}" for key, value in (body["Options"] or {}).items()]
    return shlex.join(["pyswarm", "network", "create", *flags, *_label_flags(network), "--subnet=SUBNET", body["Name"]])


def _label_flags(item: api.Network | api.Secret) -> list[str]:
    return [f"--label={key}={value}" for key, value in labels_of(item).items()]


def _file_steps(state: State, noun: str) -> Iterator[Step]:
    for name, item in files_of(state.swarm, noun).items():
        spec, copy = item["Spec"], files_of(state.own, noun).get(name)
        source = labels_of(copy).get(SOURCE_LABEL) if copy else None
        if source == item["ID"]:
            continue
        if noun == "secret" and (spec.get("Driver") or spec.get("Templating")):
            if not copy:
                yield _refusal(noun, name, _why_unreadable(item))
            elif source:
                yield _refusal(noun, name, f"Swarm has replaced it, and {_why_unreadable(item)}, after removing it")
        elif not copy:
            yield Step(Action.CREATE, noun, name)
        elif spec.get("Templating") != copy["Spec"].get("Templating"):
            advice = f"remove that with `pyswarm {noun} rm {name}`, after the services that use it"
            yield _refusal(noun, name, f"pyswarm's {noun} of this name has another template driver: {advice}")
        elif source:
            yield Step(Action.UPDATE, noun, name, ["new data"])
        else:
            yield Step(Action.COMPARE, noun, name, ["pyswarm has one of this name, which must have the same data"])


def _why_unreadable(secret: api.Secret) -> str:
    spec = secret["Spec"]
    flags = ["--template-driver=golang"] if spec.get("Templating") else []
    command = shlex.join(["pyswarm", "secret", "create", *flags, *_label_flags(secret), spec["Name"], "FILE"])
    if spec.get("Driver"):
        return f"its data comes from the plugin {spec['Driver'].get('Name')}. Create it yourself: {command}"
    return f"it is a template, which Swarm reveals only filled in. Create it yourself: {command}"


def _service_steps(state: State, refused: Collection[Key]) -> Iterator[Step]:
    nodes = matching_nodes(state)
    for name in state.swarm.services:
        is_new = state.phase(name) is Phase.NOT_COPIED
        if not is_new and not is_outdated(state, name):
            continue
        if reasons := list(_obstacles(state, original(state, name), refused, nodes)):
            yield _refusal("service", name, *reasons)
        elif is_new:
            yield Step(Action.CREATE, "service", name)
        elif state.own.services[name]["Spec"]["Mode"].keys() != state.swarm.services[name]["Spec"]["Mode"].keys():
            yield _refusal("service", name, f"its mode has changed: remove its copy with `pyswarm service rm {name}`")
        else:
            copy, spec = resumed(state.own.services[name]["Spec"]), translated(state, name)
            details = [item.text() for item in changes(copy, spec, state.own.network_names)]
            details += [f"{noun} {item}: new data" for noun, item in other_versions(copy, spec)]
            yield Step(Action.UPDATE, "service", name, details)


def _obstacles(state: State, spec: api.ServiceSpec, refused: Collection[Key], nodes: Collection[str]) -> Iterator[str]:
    """Yield why Swarm's service with this spec cannot be copied. `nodes` are Swarm's nodes that pyswarm has too."""
    names = state.swarm.network_names
    needed = [("network", names.get(item["Target"], item["Target"])) for item in network_references(spec)]
    needed += [(noun, item[NAME_KEY[noun]]) for noun, item in file_references(spec)]
    yield from (f"it needs the {key[0]} {key[1]}: see above" for key in dict.fromkeys(needed) if key in refused)
    hosts = hostnames(state.swarm)
    for match in node_id_constraints(spec):
        if match[2] in hosts and match[2] not in nodes:
            yield (
                f"its constraint {match[0]} names {hosts[match[2]]}, which is no node of pyswarm: run "
                "`pyswarm join` there, or remove the constraint"
            )
    ports = (spec.get("EndpointSpec") or {}).get("Ports") or ()
    is_in_mesh = any(port.get("PublishMode") != "host" for port in ports)
    if is_in_mesh and _has_encrypted_ingress(state.swarm) and not _has_encrypted_ingress(state.own):
        yield (
            "Swarm encrypts the traffic of its published ports between nodes, and pyswarm would not: run `pyswarm "
            "network rm ingress`, then `pyswarm network create --ingress --opt encrypted ingress`"
        )


def _has_encrypted_ingress(cluster: ClusterState) -> bool:
    return any(item.get("Ingress") and is_encrypted(item.get("Options") or {}) for item in cluster.networks.values())


def lines_of(state: State, step: Step) -> list[str]:
    """Return the lines that describe a step."""
    hosts = hostnames(state.swarm) if step.noun == "node" else {}
    suffix = " cannot be copied" if step.action is Action.REFUSE else ""
    heading = f"{step.action} {step.noun} {hosts.get(step.name, step.name)}{suffix}"
    return [heading, *(f"    {line}" for line in step.details)]
