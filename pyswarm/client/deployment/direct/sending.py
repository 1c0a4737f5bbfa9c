"""Creates and updates the services of a stack."""

from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor

from core.levels import WITH_STACK_HEADER
from core.settings.canary import valid_canary
from pyswarm.client.connection import Client, path_to
from pyswarm.client.deployment.groups import groups_to_send
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.routes import has_routes
from pyswarm.client.deployment.service_calls import send_creation, send_update
from pyswarm.client.deployment.stack_images import Headers
from pyswarm.client.errors import ApiError, OperationFailed
from pyswarm.client.workloads import with_kept_count
from pyswarm.common import api

_AT_ONCE = 25
"""The maximum number of services that are sent at the same time."""


def is_same_spec(spec: api.ServiceSpec, current: api.ServiceSpec) -> bool:
    """Return whether two specs are equal, but for a count that managers own and the counter of `--force`."""
    specs = (with_kept_count(spec, current), current)
    one, other = ({**item, "TaskTemplate": {**item["TaskTemplate"], "ForceUpdate": 0}} for item in specs)
    return one == other


def description(service: api.ServiceSpec, known: api.Service | None) -> str:
    """Return the line to report before `service` is sent. `known` is the existing service."""
    return f"Updating service {service['Name']} (id: {known['ID']})" if known else f"Creating service {service['Name']}"


def send_services(
    client: Client,
    services: Sequence[api.ServiceSpec],
    existing: Mapping[str, api.Service],
    headers: Mapping[str, Headers],
    reporter: Reporter,
    describe: Callable[[api.ServiceSpec, api.Service | None], str] = description,
    is_rollback: bool = False,
    unchanged: Collection[str] = (),
) -> None:
    """Create or update the services, and report what `describe` returns for each.

    The services with names in `unchanged` are reported, but not sent.

    `existing` maps names to the stack's services. `headers` maps names to the headers with the registry credentials.
    With `is_rollback`, managers roll back the services that return to their previous spec.

    Services are sent in groups. After an error, no further group is sent. The caller has called `check_routes`.
    """

    def send(service: api.ServiceSpec) -> None:
        name = service["Name"]
        if name in unchanged:
            return
        own = {**headers[name], WITH_STACK_HEADER: "1"} if has_routes([service]) else headers[name]
        if known := existing.get(name):
            _update(client, known, service, own, is_rollback, reporter)
        else:
            _create(client, service, own, reporter)

    with ThreadPoolExecutor(_AT_ONCE) as threads:
        for group in groups_to_send(client, services, existing, _AT_ONCE):
            for service in group:
                reporter.info(describe(service, existing.get(service["Name"])))
            list(threads.map(send, group))


def _create(client: Client, service: api.ServiceSpec, headers: Headers, reporter: Reporter) -> None:
    response = send_creation(client, service, headers)
    for warning in response.get("Warnings") or ():
        reporter.warn_once(warning)


def _update(
    client: Client,
    known: api.Service,
    service: api.ServiceSpec,
    headers: Headers,
    is_rollback: bool,
    reporter: Reporter,
) -> None:
    """Update the service `known`. If it has changed since it was read, read it again and repeat the update."""
    try:
        try:
            _send_update(client, known, service, headers, is_rollback, reporter)
        except ApiError as error:
            if not error.is_out_of_sequence:
                raise
            current = client.get(path_to("/services", known["ID"]))
            _send_update(client, current, service, headers, is_rollback, reporter)
    except ApiError as error:
        raise OperationFailed(f"failed to update service {service['Name']}: {error.message}") from None


def _send_update(
    client: Client,
    current: api.Service,
    service: api.ServiceSpec,
    headers: Headers,
    is_rollback: bool,
    reporter: Reporter,
) -> None:
    service["TaskTemplate"]["ForceUpdate"] = current["Spec"]["TaskTemplate"].get("ForceUpdate", 0)
    service, previous = with_kept_count(service, current["Spec"]), current.get("PreviousSpec")
    is_previous = is_rollback and previous is not None and is_same_spec(previous, service)
    send_update(client, {**current, "Spec": service}, reporter, rollback=is_previous, headers=headers)
    if is_rollback and not is_previous and "Canary" not in current and valid_canary(service.get("Labels") or {}):
        # The managers take this for an ordinary update, but the earlier spec has served requests before.
        path = path_to("/services", current["ID"])
        if "Canary" in client.get(path):
            client.post(f"/pyswarm{path}/promote")
