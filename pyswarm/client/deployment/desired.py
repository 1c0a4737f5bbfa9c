"""The desired state of a stack: the objects that its files describe, checked against the cluster."""

import json
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence, Set
from typing import NamedTuple

from core.database_ports import is_closed_database, open_port_refusal
from core.errors import InvalidArgument, PermissionDenied
from core.host_addresses import ANY_IPV4, PortHolders, is_loopback, with_address
from core.settings.labels import STACK
from core.settings.network_options import LAN_DRIVERS, NO_LAN_ADDRESSES
from core.settings.stacks import check_stack_size
from core.settings.teams import stack_of
from pyswarm.client.compose.differences import lost_volumes, short_starts, unexpected_restarts
from pyswarm.client.compose.document import Table
from pyswarm.client.compose.families import lost_settings, mistaken_keys
from pyswarm.client.compose.implied_mounts import with_implied_mounts
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.names import is_external, object_name, service_name
from pyswarm.client.compose.networks import is_on_host_network, network_bodies
from pyswarm.client.compose.objects import file_bodies
from pyswarm.client.compose.ports import host_address, is_private_by_default, public_image_of
from pyswarm.client.compose.repeats import once_each
from pyswarm.client.compose.routes import KEY as ROUTES_KEY
from pyswarm.client.compose.routes import mistaken_route_keys
from pyswarm.client.compose.section import Section
from pyswarm.client.compose.services import service_body
from pyswarm.client.connection import Client, files_path
from pyswarm.client.deployment.existing_networks import check_networks
from pyswarm.client.deployment.left_services import removed_services
from pyswarm.client.deployment.mount_hints import uncopied_paths
from pyswarm.client.deployment.node_paths import label_paths
from pyswarm.client.deployment.options import DeployOptions
from pyswarm.client.deployment.port_order import port_holders, published_ports
from pyswarm.client.deployment.private_secrets import make_secrets_private
from pyswarm.client.deployment.project_paths import convert_project_paths
from pyswarm.client.deployment.refusals import check_policy, policy_read, refusals_with_lines
from pyswarm.client.deployment.reporter import Reporter
from pyswarm.client.deployment.routes import check_routes, former_owner, removed_routes, route_reads
from pyswarm.client.deployment.safe_defaults import stated_updates, with_safe_defaults
from pyswarm.client.deployment.service_calls import check_read, check_services
from pyswarm.client.errors import ApiError
from pyswarm.client.inputs.families import FAMILIES
from pyswarm.client.lookups import require_own
from pyswarm.client.project_files.mounts import Copied
from pyswarm.client.reads import Read
from pyswarm.client.workloads import with_kept_count
from pyswarm.common import api
from pyswarm.common.node_networks import network_id
from pyswarm.common.references import ID_KEY, NAME_KEY, NOUNS, file_references


class Promotion(NamedTuple):
    """The images that a deployment takes from another stack."""

    release: api.Release
    """That stack's last release."""
    services: Set[str]
    """The names of the services that get such an image."""
    copies: Mapping[str, str]
    """The references of that stack's stored images, by those under which this stack stores them."""


class DesiredStack(NamedTuple):
    """The bodies of the API calls that create a stack's objects."""

    name: str
    networks: list[api.NetworkSpec]
    external_networks: list[str]
    files: dict[str, list[api.SecretSpec]]
    services: list[api.ServiceSpec]
    source: Stack
    """The files, with all their services."""
    copied: Copied
    """What the deployment copies from the project."""
    notes: Sequence[str] = ()
    """What each bind mount in the files means, and which default limits of a team apply."""
    left_alone: Sequence[api.ServiceSpec] = ()
    """The present specs of the files' other services, if only some are deployed."""
    stated: Mapping[str, api.StatedUpdate] = {}
    """What the files state about updates, by the names of the services whose order the leader chooses."""
    removed: Sequence[str] = ()
    """The names of the stack's services that the deployment removes."""
    promotion: Promotion | None = None


def desired_stack(
    client: Client,
    stack: Stack,
    name: str,
    options: DeployOptions,
    reporter: Reporter,
    intent: str = "deploy",
    next_reads: Callable[[DesiredStack], Iterable[Read[object]]] = lambda desired: (),
) -> DesiredStack:
    """Return the stack's objects, or raise an error for the first mistake in the files. The cluster is not changed.

    For `intent`, see `require_own`. The caller's `next_reads` are prefetched together with the checks.
    """
    if not name.strip() or name != name.strip("'\""):
        raise InvalidArgument(f"invalid stack name: {name!r}")
    if not stack.services:
        raise InvalidArgument("the files describe no services: add the section `services`, or choose a --profile")
    check_stack_size(name, len(stack.services))
    _check_names(stack, name)
    _check_owner(client, stack, name, intent)
    stack = with_implied_mounts(stack)
    desired, existing = _converted(client, stack, name, options, reporter)
    absent = [spec["Name"] for spec in _left_over(desired, existing)]
    desired = desired._replace(removed=removed_services(client, stack, name, absent, options))
    _check_size(desired, existing)
    _keep_counts(desired.services, existing)

    checked = with_placeholder_ids(desired.services)
    policy = policy_read(name, checked, desired.networks, intent)
    reads = [*_check_reads(desired, checked), *next_reads(desired)]
    client.prefetch(reads, guard=policy)
    limit_notes = check_policy(client, stack, name, policy)
    desired = desired._replace(notes=[*desired.notes, *limit_notes])
    _check_against_cluster(client, desired, checked, existing, reporter)
    return desired


def _converted(
    client: Client, stack: Stack, name: str, options: DeployOptions, reporter: Reporter
) -> tuple[DesiredStack, list[api.Service]]:
    """Return the objects that the files describe, and the cluster's services. Warn of what will work differently."""
    networks, external = network_bodies(stack, name)
    files = {noun: file_bodies(stack, name, f"{noun}s") for noun in NOUNS}
    services = [service_body(stack, name, key) for key in stack.services]
    copied = convert_project_paths(client, stack, name, services, options)
    existing = client.get("/services")
    if options.copies_files(client.is_remote):
        _warn(reporter, once_each(uncopied_paths(stack, name, existing)))
    on_nodes = label_paths(client, stack, name, services, existing, options.leave_data)
    stated: Mapping[str, api.StatedUpdate] = {}
    if options.is_safe:
        services, stated = _under_safe(services, stack)
    _warn_of_differences(stack, name, existing, options, reporter)
    _warn(reporter, [f"WARNING: {warning}" for warning in (*copied.warnings, *on_nodes.warnings)])
    notes = [*copied.notes, *on_nodes.notes]
    return DesiredStack(name, networks, external, files, services, stack, copied, notes, stated=stated), existing


def _under_safe(
    services: list[api.ServiceSpec], stack: Stack
) -> tuple[list[api.ServiceSpec], Mapping[str, api.StatedUpdate]]:
    """Return the specs with the defaults of the policy `safe`, and what the leader needs to choose their orders."""
    stated = stated_updates(services, stack)
    services = with_safe_defaults(services, stack)
    make_secrets_private(services, stack)
    return services, stated


def _warn_of_differences(
    stack: Stack, name: str, existing: list[api.Service], options: DeployOptions, reporter: Reporter
) -> None:
    """Warn of what the cluster does differently from Compose."""
    if not options.is_safe:
        _warn(reporter, once_each(short_starts(stack)))
        _warn(reporter, once_each(lost_volumes(stack)))
    deployed = {service["Spec"]["Name"] for service in existing}
    new_keys = [key for key in stack.services if service_name(name, key) not in deployed]
    _warn(reporter, once_each(unexpected_restarts(stack, new_keys)))


def _warn(reporter: Reporter, warnings: Iterable[str]) -> None:
    for warning in warnings:
        reporter.warn_once(warning)


def _check_size(desired: DesiredStack, existing: Sequence[api.Service]) -> None:
    """Raise ResourceExhausted if the stack would be too large. The cluster would only say so after the builds."""
    services = [*desired.services, *_left_over(desired, existing)]
    text = json.dumps([services, desired.networks, desired.files], separators=(",", ":"))
    check_stack_size(desired.name, len(services), len(text))


def _keep_counts(services: Iterable[api.ServiceSpec], existing: Iterable[api.Service]) -> None:
    specs = {service["Spec"]["Name"]: service["Spec"] for service in existing}
    for service in services:
        service["Mode"] = with_kept_count(service, specs.get(service["Name"]))["Mode"]


def _check_against_cluster(
    client: Client,
    desired: DesiredStack,
    checked: Sequence[api.ServiceSpec],
    existing: list[api.Service],
    reporter: Reporter,
) -> None:
    """Raise an error for the first thing that the cluster would refuse. `checked` has placeholders for ids."""
    stack, name = desired.source, desired.name
    _check_external(client, stack, desired)
    known_networks = client.get("/networks") if stack.networks else ()
    _warn(reporter, check_networks(stack, name, known_networks))
    _check_new_networks(client, stack, desired, known_networks)
    _check_existing(stack, desired, existing)
    _check_ports(stack, name, set(desired.removed), existing)
    by_name = {service["Spec"]["Name"]: service for service in existing}
    port_holders(desired.services, by_name)  # raises InvalidArgument
    with refusals_with_lines(stack, name, lambda body: client.ask(check_read(with_placeholder_ids([body])))):
        check_services(client, checked, reporter)
    _check_routes(client, desired, checked, existing)


def _check_reads(desired: DesiredStack, specs: Sequence[api.ServiceSpec]) -> Iterator[Read[object]]:
    """Yield the requests of the checks that follow the policy's. Those of new networks depend on these."""
    if desired.source.networks:
        yield Read("/networks")
    for noun in NOUNS:
        if _external(getattr(desired.source, f"{noun}s"), f"{noun}s", desired.name):
            yield Read(files_path(noun))
    yield check_read(specs)
    yield from route_reads(specs, desired.removed, desired.files["secret"])


def _left_over(desired: DesiredStack, existing: Sequence[api.Service]) -> list[api.ServiceSpec]:
    """Return the specs of the stack's services that are neither in the files nor removed."""
    names = {spec["Name"] for spec in desired.services}.union(desired.removed)
    own = [item["Spec"] for item in existing if (item["Spec"].get("Labels") or {}).get(STACK) == desired.name]
    return [spec for spec in own if spec["Name"] not in names]


def add_ids(service: api.ServiceSpec, id_of: Callable[[str, str], str]) -> None:
    """Add the ids of the service's secrets and configs.

    `id_of` gets a noun (`secret` or `config`) and a name. It returns the id.
    """
    for noun, reference in file_references(service):
        reference[ID_KEY[noun]] = id_of(noun, reference[NAME_KEY[noun]])


def with_placeholder_ids(services: Sequence[api.ServiceSpec]) -> Sequence[api.ServiceSpec]:
    """Return copies for API calls that change nothing. New secrets and configs have no ids yet, so use their names."""
    copies: list[api.ServiceSpec] = json.loads(json.dumps(services))  # several times as fast as `deepcopy`
    for service in copies:
        add_ids(service, lambda noun, item: item)
    return copies


def _check_names(stack: Stack, name: str) -> None:
    """Raise StackError if two services would have the same name in the cluster, which ignores case."""
    keys: dict[str, str] = {}
    for key, table in stack.services.items():
        if (other := keys.setdefault(service_name(name, key).lower(), key)) != key:
            problem = f"in the cluster, it would have the same name as {other}, {service_name(name, other)}"
            Section(table, f"services.{key}").fail("", f"{problem}: rename one of them")


def _check_owner(client: Client, stack: Stack, name: str, intent: str) -> None:
    """Raise an error if a team's user may not deploy this stack, or create one of its objects."""
    try:
        require_own(client, name, intent)
    except ApiError as error:
        raise PermissionDenied(
            f"{error.reason}. Without a name after the command, the project names the stack"
        ) from None
    for part in ("networks", "secrets", "configs"):
        for key, table in getattr(stack, part).items():
            definition = Section(table, f"{part}.{key}")
            try:
                if "name" in table and not is_external(definition):
                    require_own(client, stack_of(object_name(name, key, definition)), intent)
            except ApiError as error:
                definition.fail("name", f"remove this key. {error.reason}")


def _check_external(client: Client, stack: Stack, desired: DesiredStack) -> None:
    needed = _external(stack.networks, "networks", desired.name)
    if used := needed.keys() & set(desired.external_networks) - {"host", "bridge"}:
        existing = {network["Name"]: network for network in client.get("/networks")}
        for name in sorted(used):
            network = existing.get(name)
            if network is not None and network["Driver"] in LAN_DRIVERS:
                needed[name].fail("external", f'"{name}" is a {network["Driver"]} network, but {NO_LAN_ADDRESSES}')
            if network is None or network["Scope"] != "swarm":
                needed[name].fail(
                    "external",
                    f'network "{name}" is declared as external, but could not be found. You need to create a '
                    "swarm-scoped network before the stack is deployed. If it only connects containers (macvlan is "
                    f"not supported), create an overlay network: pyswarm network create {name}",
                )
    for noun in NOUNS:
        needed = _external(getattr(stack, f"{noun}s"), f"{noun}s", desired.name)
        if needed and (missing := needed.keys() - {item["Spec"]["Name"] for item in client.get(files_path(noun))}):
            needed[min(missing)].fail(
                "external",
                f"{noun} {min(missing)} is declared as external, but could not be found: "
                f"create it with `pyswarm {noun} create`"
                + ("" if client.is_admin else ". A team sees only its own, and secrets that an admin has allowed"),
            )


def _check_new_networks(client: Client, stack: Stack, desired: DesiredStack, known: Sequence[api.Network]) -> None:
    """Raise StackError for a network that the daemon would refuse to create."""
    existing = {network["Name"] for network in known if network["Scope"] == "swarm"}
    bodies = [body for body in desired.networks if body["Name"] not in existing]
    new = {body["Name"]: Read[object]("/pyswarm/networks/check", body=body) for body in bodies}
    client.prefetch(new.values())
    for key, table in stack.networks.items():
        definition = Section(table, f"networks.{key}")
        try:
            if read := new.get(object_name(desired.name, key, definition)):
                client.ask(read)
        except ApiError as error:
            definition.fail("", error.reason)


def _check_routes(
    client: Client, desired: DesiredStack, specs: Sequence[api.ServiceSpec], existing: Sequence[api.Service]
) -> None:
    """Raise an error if the cluster would refuse a route. It has the place in the files, if it is about one service."""
    keys = {service_name(desired.name, key): key for key in desired.source.services}
    try:
        check_routes(client, specs, desired.removed, desired.files["secret"])
    except ApiError as error:
        if error.service not in keys:
            raise
        message = error.about(f"service {error.service}")
        if former := former_owner(_left_over(desired, existing), desired.services):
            message += _if_renamed(former)
        key = keys[error.service]
        service = Section(desired.source.services[key], f"services.{key}")
        service.fail(ROUTES_KEY if ROUTES_KEY in service else "deploy", message)


def _if_renamed(former: str) -> str:
    return f". If you have renamed {former}, add --prune"


def _external(definitions: Mapping[str, Table], section: str, stack: str) -> dict[str, Section]:
    """Return the sections of external objects. The keys are the objects' names in the cluster."""
    found = [(key, Section(item, f"{section}.{key}")) for key, item in definitions.items()]
    return {object_name(stack, key, item): item for key, item in found if is_external(item)}


def _check_existing(stack: Stack, desired: DesiredStack, existing: Sequence[api.Service]) -> None:
    """Raise StackError if a service's name is taken outside the stack, or if its change is refused."""
    name = desired.name
    specs = {service["Spec"]["Name"]: service["Spec"] for service in existing}
    for key, body in zip(stack.services, desired.services, strict=True):
        spec, section = specs.get(body["Name"]), Section(stack.services[key], f"services.{key}")
        if spec is None:
            if is_on_host_network(section, stack):
                _check_opened(section, published=())
            continue
        remove = f"remove it first: pyswarm service rm {body['Name']}"
        if (spec.get("Labels") or {}).get(STACK) != name:
            section.fail("", f"service {body['Name']} exists already and does not belong to the stack {name}; {remove}")
        if spec["Mode"].keys() != body["Mode"].keys():
            section.fail("deploy", f"the mode of service {body['Name']} cannot be changed; {remove}")
        _check_mistaken_keys(section, spec, body)
        if is_on_host_network(section, stack):
            _check_move_to_host_network(section, spec)
        else:
            _check_open_databases(section, stack, spec)


def _check_move_to_host_network(service: Section, current: api.ServiceSpec) -> None:
    """Raise StackError if the nodes' own network would open a closed database, unless `ports` names all addresses."""
    template = current["TaskTemplate"]
    networks = template.get("Networks") or current.get("Networks") or ()
    if any(network["Target"] == network_id("host") for network in networks):
        return
    present = (current.get("EndpointSpec") or {}).get("Ports") or ()
    published = [(port["TargetPort"], port.get("HostIP", "")) for port in present]
    _check_opened(service, published)


def _check_opened(service: Section, published: Sequence[tuple[int, str]]) -> None:
    """Raise StackError for a closed database on the nodes' own network. `published` are its present ports."""
    is_opened = any(port.host_address("host_ip") for port in service.sections("ports"))  # only wildcards are valid
    if is_closed_database(public_image_of(service), published) and not is_opened:
        key = "network_mode" if "network_mode" in service else "networks"
        advice = f"remove this key, or write {ANY_IPV4}:PORT:PORT under `ports` to open it"
        service.fail(key, f"the network `host` would open this database or cache to other hosts: {advice}")


def _check_open_databases(service: Section, stack: Stack, current: api.ServiceSpec) -> None:
    """Raise StackError if the default address would close a port that other hosts reach today."""
    present = (current.get("EndpointSpec") or {}).get("Ports") or ()
    reachable = [port for port in present if not is_loopback(port.get("HostIP", ""))]
    numbers = {(port.get("PublishedPort", 0), port["TargetPort"]) for port in reachable}
    for port in service.sections("ports"):
        published, target = port.whole("published") or 0, port.whole("target")
        if (published, target) in numbers and is_private_by_default(port, service, stack):
            port.fail("", open_port_refusal(f"{published or ''}:{target}"))


def _check_mistaken_keys(service: Section, current: api.ServiceSpec, desired: api.ServiceSpec) -> None:
    """Raise StackError if the service would lose the settings of an `x-` key, and has a mistaken key for them."""
    route = next(iter(removed_routes([current], [desired])), "")
    losses = [(route and f"the route {route}", mistaken_route_keys(service))]
    for family in FAMILIES:
        losses.append((lost_settings(family, current["Labels"], desired["Labels"]), mistaken_keys(service, family)))
    for loss, mistakes in losses:
        for section, key, reason in mistakes if loss else ():
            section.fail(key, f"{reason}. Correct or delete it: the deployment would remove {loss}")


def _check_ports(stack: Stack, name: str, removed: Collection[str], existing: Sequence[api.Service]) -> None:
    """Raise StackError if a service of the stack publishes the same port as another service.

    Several services may publish the same port in host mode. The services `removed` do not count.
    """
    own = {service_name(name, key) for key in stack.services}
    held = PortHolders[tuple[str, str]]()
    left_over = {other["Spec"]["Name"] for other in existing if (other["Spec"].get("Labels") or {}).get(STACK) == name}
    left_over -= own
    for other in existing:
        spec = other["Spec"]
        if spec["Name"] in own or spec["Name"] in removed:
            continue
        for binding, mode in published_ports(other.get("Endpoint")).items():
            held.add(binding, (mode, spec["Name"]))
    for service, table in stack.services.items():
        section = Section(table, f"services.{service}")
        ports = [] if is_on_host_network(section, stack) else list(section.sections("ports"))
        numbered = [
            (
                port,
                (port.text("protocol").lower(), number, host_address(port, section, stack)),
            )
            for port in ports
            if (number := port.whole("published"))
        ]
        for port, binding in numbered:
            for mode, holder in held.of(binding):
                if "ingress" in (mode, port.text("mode")):
                    shown = with_address(binding[2], binding[1])
                    hint = _if_renamed(holder) if holder in left_over else ""
                    port.fail("", f"port {shown} is already in use by service {holder}: publish another port{hint}")
        for port, binding in numbered:
            held.add(binding, (port.text("mode"), service_name(name, service)))
