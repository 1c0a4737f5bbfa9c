"""Finds the sidecars among a stack's services, from the keys with which they share something with another service."""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from core.settings.sidecars import IPC, NETWORK, PID, SHARES, SIDECAR_OF, VOLUMES, VOLUMES_READ_ONLY
from pyswarm.client.compose.document import Table
from pyswarm.client.compose.families import family_labels
from pyswarm.client.compose.names import undefined
from pyswarm.client.compose.section import Section
from pyswarm.client.compose.start_order import COMPLETED, awaited_by, is_awaited
from pyswarm.client.inputs.families import AUTOSCALE, CANARY, CRON, SIDECAR

NAMESPACE_KEYS = {"network_mode": NETWORK, "pid": PID, "ipc": IPC}
_OF_MAIN = ("ports", "x-routes", "hostname", "dns", "dns_opt", "dns_search", "extra_hosts")
"""With a shared network, only the main service can have these keys."""

Services = Mapping[str, Table]


class Attached(NamedTuple):
    """How a sidecar belongs to its main service."""

    main: str
    """The main service's name in the file."""
    shares: frozenset[str]
    key: str
    """The sidecar's key that names the main service, for errors."""


def find_sidecars(services: Services, stack: str) -> dict[str, Attached]:
    """Return the sidecars by their names in the file. Raises StackError for a group that cannot run.

    `volumes_from` makes a sidecar only where this is possible. In other cases it stands for mounts.
    """
    sections = {name: Section(table, f"services.{name}") for name, table in services.items()}
    stated = {name: list(_stated(service, services, stack)) for name, service in sections.items()}
    found = {name: _joined(sections[name], items, stated) for name, items in stated.items() if items}
    for name, service in sections.items():
        sources = dict(text.partition(":")[::2] for text in service.texts("volumes_from"))
        if name not in found and len(sources) == 1 and _can_follow(name, min(sources), sections, found):
            found[name] = Attached(min(sources), frozenset(), "volumes_from")
        if name in found and found[name].main in sources:
            share = VOLUMES_READ_ONLY if sources[found[name].main] == "ro" else VOLUMES
            found[name] = found[name]._replace(shares=found[name].shares | {share})
    for name, attached in found.items():
        _check(name, attached, sections)
    return found


def namespace_owner(service: Section, key: str, services: Services) -> str:
    """Return the service that a key like `pid: service:web` names, also by its `container_name`; else an empty text."""
    kind, _, name = service.text(key).partition(":")
    if kind == "container":
        return next((other for other, table in services.items() if table.get("container_name") == name), "")
    if kind == "service" and name not in services:
        service.fail(key, undefined(name, "services", services))
    return name if kind == "service" else ""


def stated_mode(service: Section) -> str:
    """Return the mode that the service's own keys demand, or an empty string."""
    return service.section("deploy").text("mode") or ("replicated-job" if family_labels(service, CRON) else "")


def stated_replicas(service: Section) -> int | None:
    deploy = service.section("deploy")
    return deploy.whole("replicas") if "replicas" in deploy else service.whole("scale")


def _stated(service: Section, services: Services, stack: str) -> Iterator[Attached]:
    """Yield an item for each key that makes the service a sidecar."""
    for key, share in NAMESPACE_KEYS.items():
        if owner := namespace_owner(service, key, services):
            yield Attached(owner, frozenset({share}), key)
    if labels := family_labels(service, SIDECAR):
        key = SIDECAR.key if SIDECAR.key in service else "deploy"
        name = labels[SIDECAR_OF].strip()
        main = _key_of(name, services, stack)
        if main is None:
            service.fail(key, undefined(name, "services", services))
        shares = labels.get(SHARES, "").replace(",", " ").split()
        yield Attached(main, frozenset(shares), key)


def _key_of(name: str, services: Services, stack: str) -> str | None:
    """Return a service's key in the file. `name` is that key, or the service's name in the cluster."""
    if name in services:
        return name
    prefix = stack or name.partition("_")[0]
    short_name = name.removeprefix(f"{prefix}_")
    if short_name in services:
        return short_name
    return next((key for key in services if key.replace(".", "-") == short_name), None)


def _joined(service: Section, items: list[Attached], stated: Mapping[str, list[Attached]]) -> Attached:
    first, *others = (_end_of_chain(service, item, stated) for item in items)
    for other in others:
        if other.main != first.main:
            service.fail(
                other.key,
                f"the service is a sidecar of {first.main} by its key {first.key}, and can have only one main service: "
                f"name {first.main} here too",
            )
    return first._replace(shares=first.shares.union(*(other.shares for other in others)))


def _end_of_chain(service: Section, item: Attached, stated: Mapping[str, list[Attached]]) -> Attached:
    """Follow a reference to another sidecar to its main service, which owns the same namespaces."""
    seen = set()
    while further := stated[item.main]:
        if item.main in seen:
            service.fail(item.key, f"{item.main} would be its own sidecar: remove one of the references")
        seen.add(item.main)
        if missing := item.shares.difference(*(other.shares for other in further)):
            service.fail(
                item.key,
                f"{item.main} is a sidecar of {further[0].main}, so it cannot share its own {min(missing)}: let both "
                f"share the {min(missing)} of {further[0].main}",
            )
        item = item._replace(main=further[0].main)
    return item


def _can_follow(name: str, main: str, sections: Mapping[str, Section], found: Mapping[str, Attached]) -> bool:
    """Return whether a service that only takes the volumes of `main` can run as its sidecar, and means the same."""
    if main not in sections or main == name:
        return False
    service, other = sections[name], sections[main]
    services = {key: section.table for key, section in sections.items()}
    is_chain = main in found or other.texts("volumes_from") or any(item.main == name for item in found.values())
    may_end = any(_is_not_restarted(sections[key]) or is_awaited(key, services, COMPLETED) for key in (name, main))
    has_own_count = stated_replicas(service) not in (None, stated_replicas(other) or 1)
    is_controlled = _has_own_rules(service) or _has_canary(service) or _has_canary(other)
    has_other_mode = (stated_mode(service) or "replicated") != (stated_mode(other) or "replicated")
    is_waited_for = name in awaited_by(main, services)
    return not (is_chain or may_end or has_own_count or is_controlled or has_other_mode or is_waited_for)


def _has_own_rules(service: Section) -> bool:
    """Return whether the service says when or where its tasks start, which a sidecar cannot."""
    spread = service.section("deploy").section("placement").table.keys() & {"preferences", "max_replicas_per_node"}
    return bool(spread or family_labels(service, CRON) or family_labels(service, AUTOSCALE))


def _has_canary(service: Section) -> bool:
    return CANARY.valid(family_labels(service, CANARY)) is not None


def _is_not_restarted(service: Section) -> bool:
    return service.text("restart") == "no" or (
        service.section("deploy").section("restart_policy").text("condition") == "none"
    )


def _check(name: str, attached: Attached, sections: Mapping[str, Section]) -> None:
    service, main = sections[name], attached.main
    for family in (CRON, AUTOSCALE):
        if family_labels(service, family):
            key = family.key if family.key in service else "deploy"
            service.fail(key, f"a sidecar has a task for each task of its main service: move this setting to {main}")
    mode = stated_mode(sections[main]) or "replicated"
    if stated_mode(service) not in ("", mode):
        service.section("deploy").fail("mode", f"a sidecar has the mode of {main}, which is {mode}: remove this key")
    for key in _OF_MAIN if NETWORK in attached.shares else ():
        if service.table.get(key):
            service.fail(key, f"the service shares the network of {main}: move this key to {main}")
    if name in awaited_by(main, {key: section.table for key, section in sections.items()}):
        sections[main].fail(
            "depends_on",
            f"{main} waits for its sidecar {name}, which starts only after {main}: remove the dependency, or make "
            f"{name} the main service",
        )
