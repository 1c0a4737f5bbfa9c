"""Restores the earlier specs of a stack's services."""

from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from typing import NamedTuple

from pyswarm.client.connection import Client, files_path, path_to
from pyswarm.client.deployment.direct.history import (
    Record,
    Specs,
    check_record,
    leaves_services,
    read_record,
    write_record,
)
from pyswarm.client.deployment.direct.sending import (
    description,
    is_same_spec,
    send_services,
)
from pyswarm.client.deployment.plan import lines_for
from pyswarm.client.deployment.port_order import port_holders
from pyswarm.client.deployment.removal import remove_objects
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.routes import check_routes
from pyswarm.client.deployment.stack_images import Headers, image_of, registry_headers
from pyswarm.client.deployment.waiting import wait_for_services
from pyswarm.client.errors import OperationFailed, fail_if, unless_not_found
from pyswarm.client.hazards import check_change
from pyswarm.client.lookups import network_names, services_by_name, services_of, specs_of
from pyswarm.client.progress.stack import ServiceProgress
from pyswarm.client.workloads import group_of, migrations_in, with_kept_count
from pyswarm.common import api
from pyswarm.common.references import ID_KEY, NAME_KEY, file_references
from pyswarm.common.spec_changes import changes, other_versions


class Restoration(NamedTuple):
    """The changes that return a stack's services to earlier specs."""

    existing: Mapping[str, api.Service]
    """The stack's services by name."""
    removed: list[api.Service]
    """The services to remove."""
    specs: list[api.ServiceSpec]
    """The specs of the services to create or update."""
    headers: Mapping[str, Headers]
    """The headers with the registry credentials for each of `specs`, by the service's name."""


def roll_back_directly(
    client: Client,
    stack: str,
    reporter: Reporter,
    with_registry_auth: bool = False,
    wait: bool = True,
    timeout: int | None = None,
    show_values: bool = False,
) -> None:
    """Return the stack to its state before the last change. The parameters are the same as in DeployOptions.

    Raise OperationFailed if there is no such state, or if the services do not come up.
    """
    services_of(client, stack)
    record, before = read_record(client, stack), services_by_name(client, stack)
    if record is None or not leaves_services(before, record.specs):
        raise OperationFailed(
            f"no earlier state of {stack} is stored: the stack has not changed since `pyswarm stack deploy` created it"
        )
    check_record(stack, record)
    restoration = plan_restoration(client, stack, record.specs, with_registry_auth, reporter)
    removed = [service["ID"] for service in restoration.removed]
    check_change(client, {"Services": restoration.specs, "Removed": removed, "ShareData": True}, reporter.warn_once)
    has_changes = bool(restoration.removed or restoration.specs)
    if not has_changes:
        reporter.info(f"{stack} is in its earlier state already")
    is_recorded = has_changes or not record.is_finished
    # If earlier attempts at this rollback failed, `record.undone` has the specs from before the first attempt.
    undone = {**{name: specs_of(before).get(name) for name in record.specs}, **record.undone}
    if is_recorded:
        write_record(client, stack, Record(record.specs, is_finished=False, undone=undone))
    restore(client, restoration, reporter, show_values)
    if wait:
        wait_until_restored(client, stack, record.specs, before, reporter, timeout)
    if is_recorded:
        write_record(client, stack, Record(undone))


def plan_restoration(
    client: Client, stack: str, specs: Specs, with_registry_auth: bool, reporter: Reporter
) -> Restoration:
    """Return the changes that lead to `specs`. Change nothing.

    Raise OperationFailed if `specs` refer to a network, secret or config that was removed, and InvalidArgument if
    services would exchange published ports. Raise ApiError if another service has taken a route.
    """
    existing = services_by_name(client, stack)
    changed = {name: spec for name, spec in specs.items() if spec and _needs_update(existing.get(name), spec)}
    if missing := sorted(set(_missing(client, changed.values(), network_names(client)))):
        raise OperationFailed(
            f"cannot return to the earlier state of {stack}, because it needs objects that were removed: "
            f"{', '.join(missing)}. Deploy the earlier files instead"
        )
    port_holders(list(changed.values()), existing)  # raises InvalidArgument
    headers = {
        name: registry_headers(client, image_of(spec), with_registry_auth, reporter) for name, spec in changed.items()
    }
    removed = [existing[name] for name, spec in specs.items() if spec is None and name in existing]
    check_routes(client, list(changed.values()), [service["Spec"]["Name"] for service in removed])
    for name in sorted(migrations_in(specs_of(existing).values()) & changed.keys()):
        reporter.warn(f"! {name} runs again in its earlier version, because the stack was changed without a release")
    return Restoration(existing, removed, list(changed.values()), headers)


def restore(client: Client, restoration: Restoration, reporter: Reporter, show_values: bool = False) -> None:
    """Make the changes, and report each of them."""
    networks = network_names(client)
    fail_if(remove_objects(client, "services", restoration.removed, reporter))

    removed = {service["Spec"]["Name"] for service in restoration.removed}
    specs = {name: spec for name, spec in specs_of(restoration.existing).items() if name not in removed}

    def describe(service: api.ServiceSpec, known: api.Service | None) -> str:
        if not known:
            return description(service, None)
        return "\n".join(restored_lines(known["Spec"], service, specs, networks, show_values))

    send_services(
        client, restoration.specs, restoration.existing, restoration.headers, reporter, describe, is_rollback=True
    )


def wait_until_restored(
    client: Client,
    stack: str,
    specs: Specs,
    before: Mapping[str, api.Service],
    reporter: Reporter,
    timeout: int | None = None,
) -> None:
    """Wait for all services in `specs` and their groups, even if they already have their earlier specs.

    The managers may still be replacing the tasks of such a service.
    """
    restored = {name: spec for name, spec in {**specs_of(before), **specs}.items() if spec}
    members = (name for spec in filter(None, specs.values()) for name in group_of(spec, restored) if name in restored)
    services = [ServiceProgress(name, before.get(name), is_rollback=True) for name in dict.fromkeys(members)]
    wait_for_services(client, stack, services, reporter, timeout)


def _needs_update(service: api.Service | None, spec: api.ServiceSpec) -> bool:
    """Return whether the service is missing, has another spec, or has a paused update.

    A paused update continues when the spec is sent again.
    """
    if service is None or (service.get("UpdateStatus") or {}).get("State") in ("paused", "rollback_paused"):
        return True
    return not is_same_spec(spec, service["Spec"])


def restored_lines(
    current: api.ServiceSpec,
    spec: api.ServiceSpec,
    specs: Mapping[str, api.ServiceSpec],
    networks: Mapping[str, str],
    show_values: bool,
) -> Iterator[str]:
    """Yield the lines that describe how the service changes. `specs` has the services that stay in the stack."""
    name, spec = spec["Name"], with_kept_count(spec, current)
    previous = [f"{noun} {item}: previous data" for noun, item in other_versions(current, spec)]
    yield from list(lines_for(current, spec, specs, changes(current, spec, networks), previous, show_values)) or [
        f"~ service {name}: restarts no task"
    ]


def _missing(client: Client, specs: Iterable[api.ServiceSpec], networks: Mapping[str, str]) -> Iterator[str]:
    """Yield a description of each missing network, secret or config to which the specs refer."""
    for spec in specs:
        template = spec["TaskTemplate"]
        for network in template.get("Networks") or spec.get("Networks") or ():
            if network["Target"] not in networks:
                yield f"a network of {spec['Name']}"
        for noun, item in file_references(spec):
            if unless_not_found(partial(client.get, path_to(files_path(noun), item[ID_KEY[noun]]))) is None:
                yield f"the earlier data of {noun} {item[NAME_KEY[noun]]}"
