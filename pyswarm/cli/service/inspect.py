"""`service inspect`. The output of --pretty has the same spaces and tabs as in Docker."""

import time
from collections.abc import Iterator, Sequence

import click

from core.settings.proxy_protocol import proxy_versions
from core.units import format_duration, format_size
from pyswarm.cli.output.printing import inspect_each
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.options import inspect_format_option, pretty_option
from pyswarm.cli.parsing.short_names import full_names
from pyswarm.cli.service.arguments import services_argument
from pyswarm.cli.service.networks import network_names
from pyswarm.cli.service.routes import route_lines
from pyswarm.cli.service.run_options import pretty_lines
from pyswarm.client.connection import Client, path_to
from pyswarm.client.errors import NOT_FOUND, ApiError
from pyswarm.client.formatting import seconds_of
from pyswarm.client.lookups import no_such_service, sidecars_of
from pyswarm.client.stopping import mode_of
from pyswarm.client.texts.canary import progress_of
from pyswarm.client.texts.workloads import pretty_workload
from pyswarm.common import api
from pyswarm.common.durations import duration_in_words
from pyswarm.common.references import LIST_KEY, NAME_KEY


@command("inspect", "Display detailed information on one or more services.")
@services_argument
@pretty_option
@inspect_format_option
@click.pass_obj
def inspect(client: Client, services: tuple[str, ...], pretty: bool, template: str) -> None:
    services = full_names(client, services)

    def get(reference: str) -> api.Service:
        try:
            return client.get(path_to("/services", reference), {"insertDefaults": True})
        except ApiError as error:
            if error.status != NOT_FOUND:
                raise
            raise click.ClickException(f"Error: {no_such_service(client, reference)}") from None

    now = time.time()

    def show(service: api.Service) -> Iterator[str]:
        networks, sidecars = network_names(client, service["Spec"]), sidecars_of(client, service["Spec"]["Name"])
        return pretty_service(service, networks, now, _relaying_nodes(client, service), sidecars)

    inspect_each(services, get, template, show, pretty)


def _relaying_nodes(client: Client, service: api.Service) -> list[str]:
    """Return the nodes on which a relay process forwards the service's connections. Relays hide clients' addresses."""
    if not any(_is_on_every_node(port) for port in (service.get("Endpoint") or {}).get("Ports") or ()):
        return []
    descriptions = [node["Description"] for node in client.get("/nodes") if node["Status"]["State"] == "ready"]
    return sorted(item["Hostname"] for item in descriptions if item.get("DataPlane") == "relay")


def _is_on_every_node(port: api.Port) -> bool:
    return port.get("PublishMode", "ingress") == "ingress"


def pretty_service(
    service: api.Service, networks: Sequence[str], now: float, relays: Sequence[str] = (), sidecars: Sequence[str] = ()
) -> Iterator[str]:
    """Yield the lines of --pretty.

    `networks` are the names of the service's networks, and `now` is in seconds since 1970. `relays` are the nodes that
    hide clients' addresses from the tasks, and `sidecars` are the names of the service's sidecars.
    """
    spec = service["Spec"]
    yield ""
    yield f"ID:\t\t{service['ID']}"
    yield f"Name:\t\t{spec['Name']}"
    if spec.get("Labels"):
        yield "Labels:"
        yield from (f" {key}={value}" if value else f" {key}" for key, value in sorted(spec["Labels"].items()))
    yield from _mode(spec["Mode"])
    yield from pretty_workload(service, sidecars, now)
    yield from _update_status(service.get("UpdateStatus"), now)
    if "Canary" in service:
        yield f" Progress:\t{progress_of(service['Canary'])}"
    yield from _rebalance(service.get("Rebalance"), now)
    yield "Placement:"
    template = spec["TaskTemplate"]
    yield from _placement(template.get("Placement") or {})
    yield from _update_config("UpdateConfig", "Update order:     ", spec.get("UpdateConfig"))
    yield from _update_config("RollbackConfig", "Rollback order:   ", spec.get("RollbackConfig"))
    yield from _container(template["ContainerSpec"])
    yield from _log_driver(template.get("LogDriver"))
    yield from _resources(template.get("Resources"))
    if networks:
        yield f"Networks: {' '.join(networks)} "
    endpoint = service.get("Endpoint") or {}
    yield f"Endpoint Mode:\t{(spec.get('EndpointSpec') or {}).get('Mode', 'vip')}"
    if ports := endpoint.get("Ports"):
        yield "Ports:"
        proxied = proxy_versions(spec.get("Labels") or {})
        for port in ports:
            yield f" PublishedPort = {port.get('PublishedPort', 0)}"
            if port.get("HostIP"):
                yield f"  HostIP = {port['HostIP']}"
            yield f"  Protocol = {port['Protocol']}"
            yield f"  TargetPort = {port['TargetPort']}"
            end = " " if port is ports[-1] else ""
            yield f"  PublishMode = {port.get('PublishMode', 'ingress')}{end}"
            if port.get("PublishedPort") in proxied:
                yield "  ClientAddress = in the PROXY protocol"
            elif relays and _is_on_every_node(port):
                yield f"  ClientAddress = hidden by {', '.join(relays)}"
    yield from route_lines(spec.get("Labels") or {})
    yield from _health(template["ContainerSpec"].get("Healthcheck"))
    yield ""


def _mode(mode: api.Mode) -> Iterator[str]:
    """Yield the mode and its settings. Docker's command omits the settings of jobs."""
    name = mode_of(mode)
    yield f"Service Mode:\t{name}"
    if name == "Replicated":
        yield f" Replicas:\t{(mode[name] or {}).get('Replicas', 1)}"
    elif name == "ReplicatedJob":
        yield f" Completions:\t{(mode[name] or {}).get('TotalCompletions', 1)}"
        yield f" At once:\t{(mode[name] or {}).get('MaxConcurrent', 1)}"


def _placement(placement: api.Placement) -> Iterator[str]:
    if constraints := placement.get("Constraints"):
        yield f" Constraints:\t[{' '.join(constraints)}]"
    if preferences := placement.get("Preferences"):
        labels = (f"spread={preference['Spread']['SpreadDescriptor']}" for preference in preferences)
        yield f" Preferences:   [{' '.join(labels)}]"
    if placement.get("MaxReplicas"):
        yield f" Max Replicas Per Node:   {placement['MaxReplicas']}"


def _update_status(update: api.UpdateStatus | None, now: float) -> Iterator[str]:
    if not update:
        return
    yield "UpdateStatus:"
    yield f" State:\t\t{update.get('State', '')}"
    for heading, at in (("Started", update.get("StartedAt")), ("Completed", update.get("CompletedAt"))):
        if at:
            yield f" {heading}:\t{duration_in_words(now - seconds_of(at))} ago"
    yield f" Message:\t{update.get('Message', '')}"


def _rebalance(rebalance: api.Rebalance | None, now: float) -> Iterator[str]:
    """Yield the state of the last `service rebalance`, which Docker does not have."""
    if not rebalance:
        return
    error = rebalance.get("Error", "")
    yield "Rebalance:"
    yield f" State:\t\t{'given up' if error else 'completed' if 'CompletedAt' in rebalance else 'in progress'}"
    yield f" Moved:\t\t{rebalance['Moved']} tasks"
    yield f" Started:\t{duration_in_words(now - seconds_of(rebalance['StartedAt']))} ago"
    if error:
        yield f" Message:\t{error}"


def _update_config(heading: str, order: str, config: api.UpdateConfig | None) -> Iterator[str]:
    if not config:
        return
    yield f"{heading}:"
    yield f" Parallelism:\t{config['Parallelism']}"
    if config.get("Delay"):
        yield f" Delay:\t\t{format_duration(config['Delay'])}"
    yield f" On failure:\t{config.get('FailureAction', 'pause')}"
    if config.get("Monitor"):
        yield f" Monitoring Period: {format_duration(config['Monitor'])}"
    yield f" Max failure ratio: {config.get('MaxFailureRatio', 0):g}"
    yield f" {order} {config.get('Order', 'stop-first')}"


def _container(container: api.ContainerSpec) -> Iterator[str]:
    yield "ContainerSpec:"
    yield f" Image:\t\t{container['Image']}"
    for field in ("Args", "Env"):
        if container.get(field):
            yield f" {field}:\t\t{' '.join(container[field])} "
    if container.get("Dir"):
        yield f" Dir:\t\t{container['Dir']}"
    if container.get("Init") is not None:
        yield f" Init:\t\t{str(container['Init']).lower()}"
    if container.get("User"):
        yield f" User: {container['User']}"
    yield from _kernel(container)
    yield from pretty_lines(container.get("RunOptions"))
    if container.get("Mounts"):
        yield "Mounts:"
    for mount in container.get("Mounts") or ():
        yield f" Target:\t{mount['Target']}"
        if not (mount["Type"] == "bind" and mount.get("Files")):
            yield f"  Source:\t{mount.get('Source', '')}"
        if mount.get("ProjectPath"):
            yield f"  Project path:\t{mount['ProjectPath']}"
        yield f"  ReadOnly:\t{str(mount.get('ReadOnly', False)).lower()}"
        yield f"  Type:\t\t{mount['Type']}"
        if label := (mount.get("BindOptions") or {}).get("SELinux"):
            yield f"  SELinux:\t{label}"
    for noun in ("config", "secret"):
        references = container.get(LIST_KEY[noun]) or ()
        if references:
            yield f"{LIST_KEY[noun]}:"
        for reference in references:
            yield f" Target:\t{reference['File']['Name']}"
            yield f"  Source:\t{reference[NAME_KEY[noun]]}"


def _log_driver(driver: api.Driver | None) -> Iterator[str]:
    if not driver:
        return
    yield "Log Driver:"
    if driver.get("Name"):
        yield f" Name:\t\t{driver['Name']}"
    if driver.get("Options"):
        yield " LogOpts:"
    for name, value in sorted((driver.get("Options") or {}).items()):
        yield f"  {name}:       {value}" if value else f"  {name}"
    yield ""


def _resources(resources: api.Requirements | None) -> Iterator[str]:
    if resources is None:
        return
    yield "Resources:"
    sections = {"Reservations": resources.get("Reservations") or {}, "Limits": resources.get("Limits") or {}}
    for section, given in sections.items():
        if any(given.get(field) for field in ("NanoCPUs", "MemoryBytes", "Pids")):
            yield f" {section}:"
        if given.get("NanoCPUs"):
            yield f"  CPU:\t\t{given['NanoCPUs'] / 1e9:g}"
        if given.get("MemoryBytes"):
            yield f"  Memory:\t{format_size(given['MemoryBytes'])}"
        if given.get("Pids"):
            yield f"  PIDs:\t\t{given['Pids']}"


def _health(check: api.Healthcheck | None) -> Iterator[str]:
    if not check:
        return
    yield " Healthcheck:"
    yield f"  Interval = {format_duration(check.get('Interval', 0))}"
    yield f"  Retries = {check.get('Retries', 0)}"
    yield f"  StartPeriod =\t{format_duration(check.get('StartPeriod', 0))}"
    yield f"  Timeout =\t{format_duration(check.get('Timeout', 0))}"
    if tests := check.get("Test"):
        yield "  Tests:"
        yield from (f"\t Test = {word}" for word in (*tests[:-1], f"{tests[-1]} "))


def _kernel(container: api.ContainerSpec) -> Iterator[str]:
    if container.get("CapabilityAdd") or container.get("CapabilityDrop"):
        yield "Capabilities:"
    for heading, names in (("Add", container.get("CapabilityAdd")), ("Drop", container.get("CapabilityDrop"))):
        if names:
            yield f" {heading}: {', '.join(names)}"
    if container.get("Sysctls"):
        yield "SysCtls:"
    for name, value in sorted((container.get("Sysctls") or {}).items()):
        yield f" {name}: {value}" if value else f" {name}"
    if container.get("Ulimits"):
        yield "Ulimits:"
    for limit in sorted(container.get("Ulimits") or (), key=lambda limit: limit["Name"]):
        yield f" {limit['Name']}: {limit['Soft']}:{limit['Hard']}"
