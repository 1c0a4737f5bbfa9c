"""Says which outages a deployment causes, and what avoids them. This module does no I/O."""

from collections.abc import Iterator, Mapping, Sequence

from core.settings import quorum, ready, updates
from core.settings.releases import ORDER_KEY
from core.settings.routes import valid_routes
from pyswarm.client.deployment.port_order import published_ports
from pyswarm.client.deployment.safe_defaults import START_FIRST, STOP_FIRST, has_dependents, obstacles
from pyswarm.client.texts.plans import reason_for
from pyswarm.common import api

Specs = Mapping[str, api.ServiceSpec]


def outage_of_restart(spec: api.ServiceSpec, specs: Specs, tasks: Sequence[api.Task], plan: api.UpdatePlan) -> str:
    """Describe the outage in the replacement of the running `tasks`, and what avoids it; empty without clients."""
    name = spec["Name"]
    ports = ready.valid_settings(spec["Labels"]).ports
    opened = sorted({port for task in tasks for port in task["Status"].get("Readiness", {}).get("OpenPorts", ())})
    if _may_listen_unseen(spec, tasks):
        return (
            f"! {name} is down while it restarts, this once: its tasks are from before the policy `safe`, and have not "
            "reported their ports. If it listens on one, name it under `expose`"
        )
    if not (ports or opened or _addresses(spec)):
        return ""
    if plan.get("LacksRoom") and plan.get("Key") == ORDER_KEY:
        advice = f"Add memory or a node. If a fresh task needs much less, write `order: {START_FIRST}`"
        return _announcement(spec, [f"{plan['Why']}. {advice}"])
    if plan.get("LacksRoom"):
        return _announcement(spec, [f"{plan['Why']}. Add a node, or lower `{plan['Key']}`"])
    reasons = obstacles(spec, specs)
    if plan.get("IsStateful") and not reasons:
        return _announcement(spec, [plan["Why"]])
    if (spec.get("UpdateConfig") or {}).get("Order") == STOP_FIRST:
        reasons.append("its `update_config` has the order stop-first")
    if ports is None:
        reasons.append(f"its readiness is not checked. Set `order: {START_FIRST}`, and add a health check")
    elif not ports and not (reasons and has_dependents(name, specs)):
        expose = f"If two of its tasks may run at the same time, add `expose: {opened}`"
        if not reasons:
            return f"! {name} listens, but names no port, so its clients fail while it restarts. {expose}"
        reasons.append(f"it names no port. {expose}")
    if not reasons and "Why" in plan:
        reasons.append(reason_for(plan))
    return _announcement(spec, reasons)


def assumed_plan(spec: api.ServiceSpec, tasks: Sequence[api.Task]) -> api.UpdatePlan:
    """Return whether there is an outage if the leader returns no plan, as below feature level 8."""
    is_safe = ready.START_PERIOD in spec["Labels"]
    if not is_safe or quorum.LABEL in spec["Labels"]:
        return {}
    others_serve = 0 < (spec.get("UpdateConfig") or {}).get("Parallelism", 1) < len(tasks)
    return {"Outage": _may_listen_unseen(spec, tasks) or not (_starts_first(spec) or others_serve)}


def _announcement(spec: api.ServiceSpec, reasons: Sequence[str]) -> str:
    name = spec["Name"]
    sites = ", ".join(dict.fromkeys(route.key.removesuffix("/") for route in valid_routes(spec["Labels"])))
    subject = f"{sites} is down while {name} restarts" if sites else f"{name} is down while it restarts"
    if len(reasons) == 1:
        return f"! {subject}: {reasons[0]}"
    return "\n".join([f"! {subject}. To avoid this, change each of these:", *(f"!   {text}" for text in reasons)])


def outages_of_moves(current: Specs, desired: Specs) -> Iterator[str]:
    """Yield a line for each route or port that one service gives to another, although both stay in the stack."""
    for giver in sorted(current.keys() & desired.keys()):
        given = _addresses(current[giver]) - _addresses(desired[giver])
        for taker, spec in desired.items():
            for address in sorted(given & _addresses(spec)):
                has_routes = taker in current and valid_routes(current[taker]["Labels"])
                if address in _ports(spec):
                    yield f"! {address} is down until {taker} is ready, because {giver} must give it up first"
                elif not has_routes:
                    yield (
                        f"! {address} is down until {taker} is ready, because {giver} gives it up first. To avoid "
                        f"this, first deploy {taker} with another route"
                    )


def outages_of_networks(current: Specs, desired: Specs, names: Mapping[str, str]) -> Iterator[str]:
    """Yield a line for each service that leaves a network in which its clients are. `names` maps ids to names."""
    for name in sorted(current.keys() & desired.keys()):
        if not (ready.valid_settings(desired[name]["Labels"]).ports or has_dependents(name, current)):
            continue
        old = _networks(current[name], names)
        kept = old & _networks(desired[name], names)
        for client in sorted(current.keys() & desired.keys() - {name}):
            common = old & _networks(current[client], names)
            stays_connected = _networks(desired[client], names) & _networks(desired[name], names)
            if common and not common & kept and stays_connected:
                yield (
                    f"! {client} cannot reach {name} until both have restarted, because {name} leaves the network "
                    f"{min(common)}. To avoid this, first deploy both with the old and the new network"
                )


def early_removals(release: api.Release | None) -> Iterator[str]:
    """Yield a line for each service that the release cannot keep until the new version has proved itself."""
    for item in release["Services"] if release else ():
        if "Conflict" in item:
            yield f"! {item['Name']} is removed before the other services change, because {item['Conflict']}"


def _starts_first(spec: api.ServiceSpec) -> bool:
    settings = updates.FAMILY.valid(spec["Labels"]) or updates.Updates()
    return settings.switch or (spec.get("UpdateConfig") or {}).get("Order") == START_FIRST


def _may_listen_unseen(spec: api.ServiceSpec, tasks: Sequence[api.Task]) -> bool:
    """Return whether the service would start first if its tasks had reported an open port, but they report nothing."""
    if not _starts_first(spec) or (spec.get("UpdateConfig") or {}).get("Order") == START_FIRST:
        return False
    return not any("Readiness" in task["Status"] for task in tasks)


def _addresses(spec: api.ServiceSpec) -> set[str]:
    return {route.key.removesuffix("/") for route in valid_routes(spec["Labels"])} | _ports(spec)


def _ports(spec: api.ServiceSpec) -> set[str]:
    return {f"port {number}" for _, number, _ in published_ports(spec.get("EndpointSpec"))}


def _networks(spec: api.ServiceSpec, names: Mapping[str, str]) -> set[str]:
    targets = (network["Target"] for network in spec["TaskTemplate"].get("Networks") or ())
    return {names.get(target, target) for target in targets}
