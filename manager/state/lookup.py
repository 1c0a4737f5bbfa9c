"""Search for nodes, services, tasks and networks by a user's reference. All raise the errors of `lookup`."""

from collections.abc import Iterable

from core.errors import NotFound
from core.model import Network, Node, Service, Task
from core.settings.stacks import full_name
from manager.state.store import View, lookup
from manager.state.store.search import by_prefix


def find_node(view: View, ref: str) -> Node:
    return lookup(view, Node, ref)


def find_service(view: View, ref: str) -> Service:
    """Return the service. A key such as `db` of shop_db is never taken for the start of another service's id."""
    if view.service(ref) is None and view.service_by_name(ref) is None and (meant := full_name_of(view, ref)):
        raise NotFound(f"service {ref} not found; did you mean {meant}?")
    return lookup(view, Service, ref)


def full_name_of(view: View, key: str) -> str:
    return full_name(key, (service.spec.name for service in view.services()))


def find_newest_task(view: View, ref: str) -> Task:
    """Return the task with this name or id, or the newest task of a slot such as `web.3`."""
    service_name, _, slot = ref.partition(".")
    service = view.service_by_name(service_name) if slot.isdecimal() else None
    tasks = view.tasks_of_service(service.id) if service is not None else ()
    in_slot = [task for task in tasks if str(task.slot) == slot]
    return max(in_slot, key=lambda task: task.meta.created_at) if in_slot else lookup(view, Task, ref)


def find_network_in(networks: Iterable[Network], ref: str) -> Network:
    """Return the network. `networks` must not contain removed networks."""
    known = list(networks)
    exact = [network for network in known if network.id == ref] or [item for item in known if item.spec.name == ref]
    return exact[0] if exact else by_prefix(Network, (item for item in known if item.id.startswith(ref)), ref)
