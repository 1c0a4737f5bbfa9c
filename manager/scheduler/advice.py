"""Explains to users why a node does not suit a task, and what they can change."""

import shlex
from collections.abc import Iterable, Iterator, Sequence

from core.executors import EXECUTOR_LABEL, NATIVE
from core.model import Availability, NodeState, Objection, Platform, Plugin, Role
from core.model.tunnels import WIREGUARD
from core.settings.run_options import CDI, GPU, device_of
from core.units import format_size
from core.words import pluralize
from manager.finding import Remedy
from manager.rules.constraints import Constraint, is_engine_label, is_label, label_name, matches, value_of
from manager.rules.encryption import encryption_problem
from manager.rules.ingress_network import NO_OVERLAY
from manager.rules.nodes import NO_HANDSHAKE, OTHER_VERSION, awaits_handshake, is_outdated, remedy_while_down
from manager.rules.platforms import platform_text
from manager.scheduler import unknown_keys
from manager.scheduler.node_info import NodeInfo
from manager.scheduler.requirements import IPV6, OVERLAY, Requirements, units

Reason = str | Remedy
"""A text for the user; a Remedy if it ends with a command."""
_CPU = 10**9
"""One CPU in nano-CPUs."""


def objection(name: str, reasons: Sequence[Reason]) -> Objection:
    commands = tuple(reason.command if isinstance(reason, Remedy) else "" for reason in reasons)
    return Objection(name, tuple(map(str, reasons)), commands if any(commands) else ())


def on_readiness(wanted: Requirements, node: NodeInfo) -> Iterator[Reason]:
    state, availability = node.node.status.state, node.node.spec.availability
    if state is not NodeState.READY:
        message = node.node.status.message
        remedy = remedy_while_down(node.node)
        yield f"is {state.name.lower()}{f' ({message})' if message else ''}: {remedy}"
    elif is_outdated(node.node):
        yield Remedy(OTHER_VERSION, "pyswarm node upgrade")
    elif awaits_handshake(node.node):
        yield NO_HANDSHAKE
    elif node.suspect:
        yield "its connection broke a moment ago: wait until the node reconnects or is marked as down"
    if availability is not Availability.ACTIVE:
        activate = f"pyswarm node update --availability active {name_of(node)}"
        yield Remedy(f"its availability is {availability.name.lower()}", activate)


def on_resources(wanted: Requirements, node: NodeInfo) -> Iterator[str]:
    total = node.resources
    if wanted.nano_cpus > node.nano_cpus:
        more = wanted.nano_cpus - node.nano_cpus
        free = f"{_cpus(node.nano_cpus)} of {_cpus(total.nano_cpus)} free"
        yield f"needs {_cpus(more)} more {pluralize(more / _CPU, 'CPU')}; {free}"
    if wanted.memory_bytes > node.memory_bytes:
        missing = format_size(wanted.memory_bytes - node.memory_bytes)
        free = format_size(max(0, node.memory_bytes))
        yield f"needs {missing} more memory; {free} of {format_size(total.memory_bytes)} free"
    for kind, number in wanted.generic:
        free_units = node.generic.get(kind, 0)
        if not number and not node.has_units(kind, 0):
            yield f"has no {kind}: declare it with `pyswarm daemon --generic-resource`, or in the engine's daemon.json"
        elif number > max(0, free_units):
            has = sum(units(item) for item in total.generic if item.kind == kind)
            yield f"needs {number - free_units} more {kind}; {max(0, free_units)} of {has} free"


def on_executor(wanted: Requirements, node: NodeInfo) -> Iterator[str]:
    yield (
        f"has no Docker Engine, which the task needs for {', '.join(wanted.engine_needs)}: do without, or use only "
        f"nodes with an engine, with the constraint engine.labels.{EXECUTOR_LABEL}!={NATIVE}"
    )


def on_plugins(missing: Iterable[Plugin]) -> Iterator[str]:
    for plugin in missing:
        plugin_type, name = plugin.type.lower(), plugin.name
        yield f"its engine has no {plugin_type} plugin {name}: docker plugin install {name} on that node"


def on_constraints(wanted: Requirements, node: NodeInfo) -> Iterator[Reason]:
    for constraint in wanted.constraints:
        if not matches((constraint,), node.node):
            yield _unmet(constraint, node)


def on_platform(wanted: Iterable[Platform], node: NodeInfo) -> Iterator[str]:
    platforms = " or ".join(platform_text(platform) for platform in wanted)
    yield f"runs {platform_text(node.platform)}, the image is for {platforms}: use an image for both platforms"


def on_engine_features(wanted: Requirements, node: NodeInfo) -> Iterator[str]:
    for feature in sorted(node.lacks_features(wanted.engine_features)):
        if feature == GPU:
            yield "its engine offers no GPUs: install the GPU's container toolkit on that node, and restart the engine"
        elif feature == CDI:
            yield "its engine offers no CDI devices: update it to 28.2, or enable the feature cdi in its daemon.json"
        elif device := device_of(feature):
            yield f"has no CDI device {device}: `docker info` there lists the devices of its CDI files"
        else:
            yield f"its engine has no {feature}: add it to `runtimes` in the engine's daemon.json"


def on_networks(wanted: Requirements, node: NodeInfo) -> Iterator[str]:
    description = node.node.description
    if OVERLAY not in node.network_features:
        problems = description.network_problems if description else ()
        yield f"cannot connect containers to networks: {'; '.join(problems) or NO_OVERLAY}"
        return
    missing = set(wanted.network_features) - node.network_features
    if WIREGUARD in missing:
        yield f"cannot encrypt networks: {encryption_problem(node.node)}"
    if IPV6 in missing:
        yield (
            "IPv6 is turned off there: run `sysctl -w net.ipv6.conf.all.disable_ipv6=0` on that node, or use a network "
            "without IPv6"
        )


def on_host_ports(wanted: Requirements, node: NodeInfo) -> Iterator[str]:
    for port in wanted.host_ports:
        if task_id := next(node.host_ports.of(port), ""):
            yield f"its port {port} is used by task {task_id}"


def on_max_replicas(wanted: Requirements, node: NodeInfo) -> Iterator[Reason]:
    has = node.tasks_of(wanted.service_id)
    more = f"pyswarm service update --replicas-max-per-node {has + 1} {wanted.service_name}"
    yield Remedy(f"has {has} {pluralize(has, 'task')} of the service, and the limit is {wanted.max_replicas}", more)


def name_of(node: NodeInfo) -> str:
    """Return the node's name for users: its hostname, or its id if it has none."""
    description = node.node.description
    return description.hostname if description and description.hostname else node.id


def _unmet(constraint: Constraint, node: NodeInfo) -> Reason:
    key = constraint.key
    found = value_of(key, node.node)
    if found is None:
        return unknown_keys.reason(constraint)
    value = f"{label_name(key)}={constraint.value}" if is_label(key) else constraint.value
    verb = "requires" if constraint.equal else "excludes"
    requirement = f"but the constraint {verb} {value}"
    if not is_label(key):
        return Remedy(f"{key} is {found.lower() or 'unknown'}, {requirement}", _promotion(constraint, node))
    name = label_name(key)
    found = found or "not set"
    if is_engine_label(key):
        return _unmet_engine_label(node, name, found, requirement)
    change = f"--label-add {shlex.quote(value)}" if constraint.equal else f"--label-rm {name}"
    return Remedy(f"label {name} is {found}, {requirement}", f"pyswarm node update {change} {name_of(node)}")


def _unmet_engine_label(node: NodeInfo, name: str, found: str, requirement: str) -> str:
    if name == EXECUTOR_LABEL:
        engine = "no Docker Engine" if node.is_native else "a Docker Engine"
        return f"has {engine}, {requirement}: see `pyswarm daemon --executor`"
    if node.is_native:
        return f"has no engine, and so no engine label {name}, {requirement}: use a label of the node"
    return f"engine label {name} is {found}, {requirement}: change the label in the engine's daemon.json"


def _promotion(constraint: Constraint, node: NodeInfo) -> str:
    """Return the command to promote a worker. There is none to demote a manager, because the quorum may need it."""
    is_about_role = constraint.key.lower() == "node.role" and constraint.value.upper() in Role.__members__
    can_be_promoted = node.node.role is Role.WORKER and not is_outdated(node.node)
    return f"pyswarm node promote {name_of(node)}" if is_about_role and can_be_promoted else ""


def _cpus(nano: int) -> str:
    return f"{max(0, nano) / _CPU:g}"
