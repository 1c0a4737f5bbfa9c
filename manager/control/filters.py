"""Docker's list filters. Unknown filters and values raise InvalidArgument."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from core.errors import InvalidArgument, NotFound
from core.ids import is_id
from core.model import Config, Network, Node, Role, Secret, Service, ServiceMode, StoreObject, Task, TaskState, Volume
from core.model.routes import Route
from core.settings.labels import STACK
from manager.control.api import Filters
from manager.finding import Code, Finding, Severity, SubjectKind
from manager.rules.bindings import users_of
from manager.rules.tasks import is_dirty, iteration_of
from manager.state.lookup import find_node, find_service
from manager.state.store import STORED, View
from manager.transactions import networks

type _Test[T] = Callable[[T, Sequence[str]], bool]
"""Returns whether an object matches a filter's values."""

_TRUE = ("1", "true")
_FALSE = ("0", "false")
_RUNTIMES = ("", "container")


class Selection[T](NamedTuple):
    """The objects that may match. There may be many, so callers test them in several steps."""

    candidates: list[T]
    matches: Callable[[T], bool] | None
    """None if all candidates match."""


def filter_objects[K: StoreObject](
    view: View, kind: type[K], filters: Filters, own: Mapping[str, _Test[K]] = {}
) -> Selection[K]:
    """Apply the filters `id`, `name` and `label`. The tests in `own` add to them, or replace them."""
    stored = STORED[kind]
    tests: Mapping[str, _Test[K]] = {
        "id": lambda item, values: item.id.startswith(tuple(values)),
        "name": lambda item, values: stored.shown_name(item).startswith(tuple(values)),
        "label": lambda item, values: has_labels(stored.labels(item), values),
        **own,
    }
    return Selection(_candidates(view, kind, filters), _matcher(filters, tests))


def filter_nodes(view: View, filters: Filters) -> Selection[Node]:
    _check_values(filters, "role", [role.name.lower() for role in Role])
    _check_values(filters, "membership", ["accepted", "pending"])
    tests: Mapping[str, _Test[Node]] = {
        "name": lambda node, values: _hostname(node).startswith(tuple(values)),
        "label": lambda node, values: has_labels(node.description.engine_labels if node.description else {}, values),
        "node.label": lambda node, values: has_labels(node.spec.labels, values),
        "role": lambda node, values: node.role.name.lower() in map(str.lower, values),
        "membership": lambda node, values: "accepted" in map(str.lower, values),
    }
    return filter_objects(view, Node, filters, tests)


def filter_services(view: View, filters: Filters) -> Selection[Service]:
    _check_values(filters, "mode", [_mode_name(mode) for mode in ServiceMode])
    tests: Mapping[str, _Test[Service]] = {
        "mode": lambda service, values: _mode_name(service.spec.mode) in values,
        "runtime": lambda service, values: any(value in _RUNTIMES for value in values),
    }
    return filter_objects(view, Service, filters, tests)


def route_filter(filters: Filters) -> Callable[[Service, Route], bool]:
    """Return the function that tests a service's route. `host` and `service` match the beginnings of names."""
    tests: Mapping[str, _Test[tuple[Service, Route]]] = {
        "host": lambda item, values: any(host.startswith(tuple(map(str.lower, values))) for host in item[1].hosts),
        "service": lambda item, values: item[0].id in values or item[0].spec.name.startswith(tuple(values)),
        "stack": lambda item, values: item[0].spec.labels.get(STACK, "") in values,
    }
    matches = _matcher(filters, tests)
    return lambda service, route: matches is None or matches((service, route))


def services_named_by(view: View, filters: Filters) -> list[Service]:
    """Return the services that match the filters `service` and `stack`. Raises NotFound for an unknown service."""
    named = {service.id: service for ref in filters.get("service", ()) for service in [find_service(view, ref)]}
    tests: Mapping[str, _Test[Service]] = {
        "service": lambda service, values: True,
        "stack": lambda service, values: service.spec.labels.get(STACK, "") in values,
    }
    return list(filter(_matcher(filters, tests), named.values() or view.services()))


def finding_filter(filters: Filters) -> Callable[[Finding], bool] | None:
    """Return the function that tests a finding. `services_named_by` applies the filters `service` and `stack`."""
    _check_values(filters, "code", list(Code))
    _check_values(filters, "severity", [severity.name.lower() for severity in Severity])
    _check_values(filters, "subject", list(SubjectKind))
    tests: Mapping[str, _Test[Finding]] = {
        "code": lambda item, values: item.code in map(str.lower, values),
        "severity": lambda item, values: item.severity.name in map(str.upper, values),
        "subject": lambda item, values: item.subject is not None and item.subject.kind in map(str.lower, values),
        **dict.fromkeys(("service", "stack"), lambda item, values: True),
    }
    return _matcher(filters, tests)


def secret_or_config_filter[D: (Secret, Config)](kind: type[D]) -> Callable[[View, Filters], Selection[D]]:
    """Return the function that selects secrets or configs, each in its newest version."""

    def select(view: View, filters: Filters) -> Selection[D]:
        found = filter_objects(view, kind, filters, {"names": lambda item, values: item.spec.name in values})
        return Selection([item for item in found.candidates if not item.superseded_by], found.matches)

    return select


def filter_volumes(view: View, filters: Filters) -> Selection[Volume]:
    """Raises NotFound for an unknown service or node. A removed node is known while it is the home of a volume."""
    service_ids = {find_service(view, ref).id for ref in filters.get("service", ())}
    node_ids = {node_id for ref in filters.get("node", ()) for node_id in _homes(view, ref)}
    tests: Mapping[str, _Test[Volume]] = {
        "node": lambda volume, values: volume.node_id in node_ids,
        "service": lambda volume, values: any(user.id in service_ids for user in users_of(view, volume.spec.name)),
    }
    return filter_objects(view, Volume, filters, tests)


def filter_stored_networks(view: View, filters: Filters) -> Selection[Network]:
    return Selection(filter_networks(view.networks(), filters, partial(networks.is_used, view)), None)


def filter_networks(known: Iterable[Network], filters: Filters, is_used: Callable[[Network], bool]) -> list[Network]:
    """Return the networks that match. As in Docker, the values of `id` and `name` match any part of the ID or name."""
    _check_values(filters, "dangling", [*_TRUE, *_FALSE])
    _check_values(filters, "scope", ["global", "local", "swarm"])
    _check_values(filters, "type", ["builtin", "custom"])
    tests: Mapping[str, _Test[Network]] = {
        "id": lambda network, values: any(value in network.id for value in values),
        "name": lambda network, values: any(value in network.spec.name for value in values),
        "label": lambda network, values: has_labels(network.spec.labels, values),
        "driver": lambda network, values: network.spec.driver in values,
        "scope": lambda network, values: "swarm" in values,
        "type": lambda network, values: "custom" in values,
        "dangling": lambda network, values: any(is_used(network) is (value.lower() in _FALSE) for value in values),
    }
    matches = _matcher(filters, tests)
    return [network for network in known if not network.removed and (matches is None or matches(network))]


def filter_tasks(view: View, filters: Filters) -> Selection[Task]:
    """Raises NotFound for an unknown service or node.

    The filter `label` compares the labels that the service had when the task was created.
    """
    _check_values(filters, "desired-state", [state.name.lower() for state in TaskState])
    _check_values(filters, "_up-to-date", [*_TRUE, *_FALSE])
    service_ids = dict.fromkeys(find_service(view, ref).id for ref in filters.get("service", ()))
    node_ids = dict.fromkeys(find_node(view, ref).id for ref in filters.get("node", ()))
    tests: Mapping[str, _Test[Task]] = {
        "id": lambda task, values: task.id.startswith(tuple(values)),
        "name": lambda task, values: task.name.startswith(tuple(values)),
        "label": lambda task, values: has_labels(task.spec.service_labels, values),
        "service": lambda task, values: task.service_id in service_ids,
        "node": lambda task, values: task.node_id in node_ids,
        "desired-state": lambda task, values: task.desired_state.name.lower() in map(str.lower, values),
        "runtime": lambda task, values: any(value in _RUNTIMES for value in values),
        "_up-to-date": lambda task, values: any(value.lower() in _FALSE for value in values) or _is_current(view, task),
    }
    matches = _matcher(filters, tests)
    if node_ids:
        return Selection([task for node_id in node_ids for task in view.tasks_of_node(node_id)], matches)
    if not service_ids and (labels := filters.get("label")):
        specs = view.specs().items()
        service_ids = dict.fromkeys(key[0] for key, spec in specs if has_labels(spec.service_labels, labels))
    elif not service_ids:
        return Selection(view.all(Task), matches)
    return Selection([task for service_id in service_ids for task in view.tasks_of_service(service_id)], matches)


def has_labels(labels: Mapping[str, str], wanted: Iterable[str]) -> bool:
    """Return whether `labels` has every `key` and every `key=value` in `wanted`."""
    pairs = (text.partition("=") for text in wanted)
    return all(key in labels and (not value or labels[key] == value) for key, _, value in pairs)


def _is_current(view: View, task: Task) -> bool:
    """Return whether the task has the service's current spec and, for a job, belongs to the current run.

    No task is current during a canary update, so that Docker's commands wait for its outcome.
    """
    service = view.service(task.service_id)
    if service is None or service.trial is not None or task.job_iteration != iteration_of(service):
        return False
    return not is_dirty(view, task, service)


def _homes(view: View, ref: str) -> set[str]:
    """Return the id of the node `ref`, and of removed nodes with this id or hostname that are homes of volumes."""
    homes = {item.node_id for item in view.all(Volume) if item.node_id and ref in (item.node_id, item.hostname)}
    try:
        return {*homes, find_node(view, ref).id}
    except NotFound:
        if homes:
            return homes
        raise


def _mode_name(mode: ServiceMode) -> str:
    """Return Docker's name of a mode, such as `replicated-job`."""
    return mode.name.lower().replace("_", "-")


def _hostname(node: Node) -> str:
    return node.description.hostname if node.description else ""


def _check_values(filters: Filters, key: str, known: Sequence[str]) -> None:
    for value in filters.get(key, ()):
        if value.lower() not in known:
            raise InvalidArgument(f"invalid filter '{key}={value}'; valid values: {', '.join(known)}")


def _candidates[K: StoreObject](view: View, kind: type[K], filters: Filters) -> list[K]:
    """Return the objects whose ids are in the filter `id`.

    Return all objects if there is no such filter, or if it has short ids.
    """
    found = {value: view.get(kind, value) for value in filters.get("id", ())}
    if not found or any(item is None and not is_id(value) for value, item in found.items()):
        return view.all(kind)
    return [item for item in found.values() if item is not None]


def _matcher[T](filters: Filters, tests: Mapping[str, _Test[T]]) -> Callable[[T], bool] | None:
    """Return the function that tests whether an object matches all filters. Return None if all objects match."""
    unknown = [key for key in filters if key not in tests]
    if unknown:
        raise InvalidArgument(f"invalid filter '{unknown[0]}'; valid filters: {', '.join(sorted(tests))}")
    wanted = [(tests[key], values) for key, values in filters.items() if values]
    return (lambda item: all(test(item, values) for test, values in wanted)) if wanted else None
