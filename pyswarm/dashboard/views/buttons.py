"""The buttons that change services and nodes. `pyswarm.dashboard.actions` has the commands behind them."""

import hashlib
import json
from collections.abc import Sequence

from core.settings.autoscale import LABEL as AUTOSCALE
from core.settings.routes import ROUTER_NAME
from core.settings.sidecars import SIDECAR_OF
from pyswarm.client.workloads import main_of
from pyswarm.common import api
from pyswarm.dashboard.views.autoscale import range_of
from pyswarm.dashboard.views.parts import View, link
from pyswarm.dashboard.views.tasks import is_between_runs, node_name


def fingerprint(item: api.Service | api.Node) -> str:
    """Return a text that changes when the present or the previous settings of `item` change.

    The object's version is unsuitable, because managers also change it during an update.
    """
    return f"{digest(item['Spec'])} {digest(item.get('PreviousSpec'))}"


def digest(spec: object) -> str:
    """Return a digest of the settings that users change."""
    if isinstance(spec, dict) and not {AUTOSCALE, SIDECAR_OF}.isdisjoint(spec.get("Labels") or ()):
        spec = {**spec, "Mode": None}  # the number of replicas follows the load or the main service
    return hashlib.sha256(json.dumps(spec, sort_keys=True).encode()).hexdigest()[:16]


def service_buttons(service: api.Service, has_terminal: bool = False) -> View:
    """Return the buttons for a service. A button with the key `field` asks the user for a value."""
    image = service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"].partition("@")[0]
    buttons: list[View] = [
        _shell(service["Spec"]["Name"], has_terminal),
        *_count_buttons(service),
        {"name": "image", "text": "Change image", "field": {"label": "Image", "value": image, "kind": "text"}},
        {"name": "restart", "text": "Restart"},
        {"name": "promote", "text": "Promote"},
        {"name": "rollback", "text": "Roll back"},
        {"name": "rebalance", "text": "Rebalance"},
        {"name": "remove", "text": "Remove"},
    ]
    left_out = _inapplicable_buttons(service)
    if service["Spec"]["Name"] == ROUTER_NAME:
        buttons = buttons[:1]  # only `pyswarm router update` changes the router
    shown = [button for button in buttons if button["name"] not in left_out]
    return _with_target("services", service["Spec"]["Name"], service, shown)


def _inapplicable_buttons(service: api.Service) -> set[str]:
    names = set()
    if "Replicated" not in service["Spec"]["Mode"] or main_of(service["Spec"]):
        names |= {"scale", "rebalance"}
    if "Cron" in service:
        names.add("restart")
    if is_between_runs(service):
        names.add("shell")
    if not service.get("PreviousSpec"):
        names.add("rollback")
    if not service.get("Canary"):
        names.add("promote")
    return names


def _count_buttons(service: api.Service) -> list[View]:
    """Return the buttons that decide how many tasks run."""
    if cron := service.get("Cron"):
        pause: View = {"name": "resume", "text": "Resume"} if cron["Paused"] else {"name": "pause", "text": "Pause"}
        return [{"name": "run", "text": "Run now"}, pause]
    replicas = (service["Spec"]["Mode"].get("Replicated") or {}).get("Replicas", 1)
    if "Autoscale" in service and replicas:
        field = {"label": "Least and most tasks", "value": range_of(service), "kind": "text"}
        return [{"name": "range", "text": "Change range", "field": field}]
    return [{"name": "scale", "text": "Scale", "field": {"label": "Tasks", "value": str(replicas), "kind": "number"}}]


def node_buttons(node: api.Node, has_volumes: bool = False) -> View:
    """Return the buttons for a node."""
    drain: View = {"name": "drain", "text": "Drain"}
    if has_volumes:
        drain["field"] = {"label": "Move its volumes to other nodes", "value": "", "kind": "checkbox"}
    button: View = drain if node["Spec"]["Availability"] == "active" else {"name": "activate", "text": "Activate"}
    return _with_target("nodes", node_name({node["ID"]: node}, node["ID"]), node, [button])


def task_buttons(name: str, has_terminal: bool = False) -> View:
    """Return the buttons for the task `name`."""
    return {"name": name, "buttons": [_shell(name, has_terminal)]}


def _shell(reference: str, has_terminal: bool) -> View:
    """Return the button that opens a shell in a task, or that shows how to open one."""
    how = {"opens": link("terminal", reference)} if has_terminal else {"command": f"pyswarm exec {reference}"}
    return {"name": "shell", "text": "Shell", **how}


def _with_target(collection: str, name: str, item: api.Service | api.Node, buttons: Sequence[View]) -> View:
    target = {"collection": collection, "id": item["ID"], "shown": fingerprint(item)}
    return {"name": name, "target": target, "buttons": buttons}
