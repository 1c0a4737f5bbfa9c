"""`node upgrade --reboot`: drains, reboots and reactivates the nodes, one at a time."""

import io
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import redirect_stdout
from dataclasses import dataclass
from functools import partial

import click

from core.errors import FailedPrecondition
from core.settings import quorum
from core.settings.routes import ROUTER_NAME
from core.settings.volumes import Policy
from core.versions import FORMER_AVAILABILITY
from pyswarm.cli.node.change import read_node, update_node, wait_until_empty
from pyswarm.cli.node.health import (
    complete_services,
    unlock_key_of,
    wait_for_services,
    why_not_ready,
    why_not_registered,
)
from pyswarm.cli.node.logins import hostname
from pyswarm.cli.output.printing import confirm, print_text
from pyswarm.cli.service.rebalance import rebalance
from pyswarm.client.connection import Client
from pyswarm.client.errors import OperationFailed
from pyswarm.client.hazards import hazards_of
from pyswarm.client.hosts.node_host import NodeHost
from pyswarm.client.paths import stored_paths
from pyswarm.client.retry import wait_until
from pyswarm.client.volumes import volumes_on
from pyswarm.common import api

Report = Callable[[str], None]
_STABLE_POLLS = 3


def confirm_reboots(client: Client, nodes: Sequence[api.Node], yes: bool) -> None:
    """Print the outages that the reboots cause. Without `yes`, ask, and raise ClickException if the user declines."""
    warning = "\n".join(line for node in nodes for line in _outages(client, node))
    print_text(warning or "No service has its data on these nodes.")
    names = ", ".join(map(hostname, nodes))
    if not yes and not confirm(f"These nodes will be rebooted: {names}."):
        raise click.ClickException("nothing was changed. To reboot without this question, add --yes")


def reboot_order(node: api.Node) -> tuple[bool, bool, bool, str]:
    """Put first a node that is out of order, as after a failed reboot. The leader comes last of the managers."""
    manager = node.get("ManagerStatus")
    is_healthy = not why_not_ready(node) and FORMER_AVAILABILITY not in (node["Spec"].get("Labels") or {})
    return is_healthy, manager is None, bool(manager and manager.get("Leader")), hostname(node)


def _outages(client: Client, node: api.Node) -> Iterator[str]:
    """Describe the services that wait for the node during its reboot. Refuse if one would start without its data."""
    name = hostname(node)
    specs = [service["Spec"] for service in client.get("/services")]
    with_quorum = {spec["Name"] for spec in specs if quorum.FAMILY.valid(spec.get("Labels") or {})}
    for volume in (item for item in volumes_on(client, node["ID"]) if item["Services"]):
        if not Policy(volume["Placement"]).waits:
            raise FailedPrecondition(
                f"during the reboot of {name}, {', '.join(volume['Services'])} would start elsewhere without the data "
                f"of volume {volume['Name']}. First run `pyswarm volume update --placement pin {volume['Name']}`"
            )
        effect = "One member less" if with_quorum.issuperset(volume["Services"]) else "Down"
        yield f"{effect} during the reboot of {name}: {', '.join(volume['Services'])} (volume {volume['Name']})"
    for path in (item for item in stored_paths(client) if item["NodeID"] == node["ID"] and item["Services"]):
        yield f"Down during the reboot of {name}: {', '.join(path['Services'])} (path {path['Path']})"


@dataclass(frozen=True)
class Reboots:
    ctx: click.Context
    client: Client
    version: str
    delay: float
    """The least time (s) between a drain and its reboot."""

    def reboot(self, node: api.Node, host: NodeHost, report: Report) -> None:
        """Return when the node and the services are healthy again. Raises PyswarmError."""
        node_id, complete = node["ID"], complete_services(self.client)
        wait_until("the other managers are not all healthy", partial(self._why_no_quorum, node), timeout=30)
        wait_until("the node cannot be drained", partial(self._why_no_drain, node_id), timeout=60)
        report("draining")
        unlock_key = unlock_key_of(self.client)
        update_node(self.client, node_id, _drain)
        drained_at = time.monotonic()
        wait_until_empty(self.client, node_id, report)
        self._wait_for_balancers(drained_at, report)
        report("rebooting")
        host.reboot()

        def why_unhealthy() -> str:
            reason = host.why_unhealthy(self.version, "ManagerStatus" in node, unlock_key)
            return reason or why_not_registered(self.client, node_id, self.version)

        wait_until(f"{hostname(node)} is not healthy", why_unhealthy, stable=_STABLE_POLLS)
        self.reactivate(node_id, complete, report)

    def reactivate(self, node_id: str, complete: Mapping[str, int], report: Report) -> None:
        """Undo the drain of a reboot, if there is one. `complete` are the services that must have all tasks again."""
        if not update_node(self.client, node_id, _reactivate):
            return
        wait_for_services(self.client, complete)
        if spread := [name for name, replicas in complete.items() if replicas > 1]:
            report("rebalancing")  # else the next drain could stop all tasks of a service at once
            try:
                with redirect_stdout(io.StringIO()):
                    self.ctx.invoke(rebalance, services=tuple(spread), max_unavailable=1, quiet=True)
            except OperationFailed as error:  # a full node must not end the upgrade
                report(error.message)
                wait_for_services(self.client, complete)
        report("healthy")

    def _wait_for_balancers(self, drained_at: float, report: Report) -> None:
        has_routes = any(service["Spec"]["Name"] == ROUTER_NAME for service in self.client.get("/services"))
        has_other_nodes = len(self.client.get("/nodes")) > 1
        remaining = drained_at + self.delay - time.monotonic()
        if has_routes and has_other_nodes and remaining > 0:
            report(f"waiting {remaining:.0f} s for load balancers to notice the drain (--reboot-delay)")
            time.sleep(remaining)

    def _why_no_quorum(self, node: api.Node) -> str:
        """Return why the restart of a manager that works could cost the quorum."""
        managers = {item["ID"]: why_not_ready(item) for item in self.client.get("/nodes") if "ManagerStatus" in item}
        return "" if managers.pop(node["ID"], "no manager") else next(filter(None, managers.values()), "")

    def _why_no_drain(self, node_id: str) -> str:
        """Return why a service needs its member on the node, as while another one recovers from the last reboot."""
        node = read_node(self.client, node_id)
        _drain(node)
        hazards = hazards_of(self.client, {"UpdatedNode": node_id, "NodeSpec": node["Spec"]})
        return next((hazard["Message"] for hazard in hazards if hazard["Refusal"]), "")


def _drain(node: api.Node) -> bool:
    spec = node["Spec"]
    spec["Labels"] = {FORMER_AVAILABILITY: spec["Availability"], **(spec.get("Labels") or {})}
    spec["Availability"] = "drain"
    return True


def _reactivate(node: api.Node) -> bool:
    if former := (node["Spec"].get("Labels") or {}).pop(FORMER_AVAILABILITY, ""):
        node["Spec"]["Availability"] = former
    return bool(former)
