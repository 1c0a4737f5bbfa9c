"""Finds unsupported keys in a stack. docs/reference/compose.md is generated from the tables in this module.

A key is ignored only if that can neither widen access nor hide data. Otherwise it is refused.
"""

from collections.abc import Iterator, Sequence

from core.host_addresses import is_wildcard
from core.settings.volumes import own_labels
from pyswarm.client.compose.differences import differences
from pyswarm.client.compose.document import StackError, Table
from pyswarm.client.compose.families import endless_retries, mistaken_keys
from pyswarm.client.compose.fixed_addresses import ignored_addresses, subnets_in_use
from pyswarm.client.compose.implied_mounts import is_main_of
from pyswarm.client.compose.load import SECTIONS, Stack
from pyswarm.client.compose.names import is_external
from pyswarm.client.compose.networks import (
    DEFAULT_NETWORK,
    HOST_BINDING,
    HOST_MODE,
    MODES,
    bridge_options,
    definition_of,
    demanded_protections,
    is_ambiguous,
    is_harmless_to_ignore,
    is_on_host_network,
    links_of,
    networks_of,
    shares_network,
)
from pyswarm.client.compose.ports import check_ports_of_sidecar
from pyswarm.client.compose.routes import mistaken_route_keys
from pyswarm.client.compose.run_options import ignored_namespaces, run_options
from pyswarm.client.compose.section import Section
from pyswarm.client.compose.sidecars import NAMESPACE_KEYS, namespace_owner, stated_replicas
from pyswarm.client.compose.swarm_cronjob import cronjob_advice
from pyswarm.client.inputs.families import FAMILIES

IGNORED_PATHS = {
    "services.*.external_links": "containers in a shared network are found by their own names, without further aliases",
    "services.*.cgroupns_mode": "Compose's key for this is `cgroup`",
    "services.*.mac_address": "a task's MAC address follows from its IP address",
    **{
        f"services.*.networks.*.{key}": "the cluster chooses it"
        for key in ("interface_name", "link_local_ips", "mac_address")
    },
    "services.*.build.cache_to": "the cache stays in the engine that builds",
    **{f"services.*.build.{key}": "the cluster stores no attestations" for key in ("provenance", "sbom")},
    **{f"services.*.build.secrets.{key}": "`RUN --mount` sets it" for key in ("uid", "gid", "mode")},
    "services.*.build.tags": "the cluster names a build after its stack and service",
    "services.*.networks.*.priority": "the cluster chooses the order of a task's networks",
    "services.*.networks.*.gw_priority": "the cluster chooses the network with the default route",
    "services.*.volumes.volume.labels": "a volume's labels come from the section `volumes`",
    "networks.*.ipam.options": "the cluster's address management has no options",
    "secrets.*.driver_opts": "pyswarm has no drivers for secrets",
}
"""Keys with a warning, and the reasons. `*` stands for any name. A key in a list's items follows the list's key."""
REFUSED = {
    "models": "run the model as a service",
    "pre_start": "run the command as a service, and wait for it with `depends_on`",
    "provider": "only containers run in a cluster",
}
_DEFAULT_BRIDGE = ("bridge", "default")
"""The values of `network_mode` that stand for Docker's default bridge."""


def check(stack: Stack) -> Iterator[str]:
    """Yield warnings for keys that do less than with Compose. Raise StackError for those that must not be ignored."""
    for name, service in stack.services.items():
        for key in service:
            if key in REFUSED:
                raise StackError(service.places[key], f"services.{name}.{key}", f"not possible here: {REFUSED[key]}")
        yield from _ignored_values(service, f"services.{name}", stack)
        yield from run_options(Section(service, f"services.{name}"), stack).warnings
        for parent, key, reason in mistaken_route_keys(Section(service, f"services.{name}")):
            if service.get("ports"):
                parent.fail(key, f"{reason}. Correct or delete it: without the route, only `ports` would serve")
            yield _ignored(parent, key, reason)
        for family in FAMILIES:
            yield from (_ignored(*mistake) for mistake in mistaken_keys(Section(service, f"services.{name}"), family))
        yield from _ignored_sharing(Section(service, f"services.{name}"), stack, name)
        yield from endless_retries(Section(service, f"services.{name}"))
        yield from cronjob_advice(Section(service, f"services.{name}"))
        yield from _ignored_in_sidecar(Section(service, f"services.{name}"), stack, name)
        yield from _ignored_network_keys(Section(service, f"services.{name}"), stack, name)
    for definition in (definition_of(stack, key) for key in stack.networks):
        yield from _ignored_bridge_options(definition)
        ipam = definition.section("ipam")
        if "enable_ipv6" not in definition and len(subnets_in_use(definition)) < len(ipam.texts("config")):
            yield ipam.warning("", "the IPv6 subnet is ignored: add `enable_ipv6: true` to the network")
    for section in ("services", *SECTIONS):
        for name, table in getattr(stack, section).items():
            yield from _ignored_in(section, Section(table, f"{section}.{name}"))
    yield from differences(stack)


def _ignored_bridge_options(definition: Section) -> Iterator[str]:
    options = definition.section("driver_opts")
    for option in bridge_options(definition):
        if is_harmless_to_ignore(options, option):
            yield _ignored(options, option, "a bridge network becomes an overlay network: remove the option")
        elif option != HOST_BINDING:
            advice = "remove it, and limit traffic with separate networks or `internal: true`"
            options.fail(option, f"a bridge network becomes an overlay network, which lacks this option: {advice}")


def _ignored_in(section: str, definition: Section) -> Iterator[str]:
    """Yield warnings for the nested keys of a service, network, volume, secret or config."""
    for path, reason in IGNORED_PATHS.items():
        first, _, *parents, key = path.split(".")
        for parent in _descendants(definition, parents) if first == section else ():
            if key in parent:
                yield _ignored(parent, key, f"{reason}: remove the key")
    if section != "volumes" and is_external(definition):  # an external volume with such keys is refused
        checked = demanded_protections(definition) if section == "networks" else {}
        for key in definition.table:
            if key not in ("external", "name", *checked) and not key.startswith("x-"):
                yield _ignored(definition, key, f"the {section.removesuffix('s')} is external: remove the key")


def _descendants(parent: Section, keys: Sequence[str]) -> Iterator[Section]:
    """Yield the mappings to which `keys` lead. See IGNORED_PATHS."""
    if not keys:
        yield parent
        return
    for key in parent.table if keys[0] == "*" else keys[:1]:
        for child in (parent.section(key), *parent.sections(key)):
            yield from _descendants(child, keys[1:])


def _ignored(parent: Section, key: str, reason: str) -> str:
    return parent.warning(key, f"ignored, because {reason}")


def _ignored_in_sidecar(service: Section, stack: Stack, name: str) -> Iterator[str]:
    if name not in stack.sidecars:
        return
    main, deploy = stack.sidecars[name].main, service.section("deploy")
    other = Section(stack.services[main], f"services.{main}")
    if stated_replicas(service) not in (None, stated_replicas(other) or 1):
        section, key = (deploy, "replicas") if "replicas" in deploy else (service, "scale")
        reason = f"a sidecar has one task for each task of {main}"
        if stated_replicas(service) == 0:
            section.fail(key, f"{reason}: to keep it from running, give it `profiles`")
        yield _ignored(section, key, reason)
    for key in ("update_config", "rollback_config"):
        if key in deploy and deploy.table[key] != other.section("deploy").table.get(key):
            yield _ignored(deploy, key, f"a sidecar is replaced together with {main}, by that service's settings")
    if shares_network(stack, name):
        check_ports_of_sidecar(service, other, stack)
    if "networks" in service and shares_network(stack, name):
        reason = f"the service shares the network of {main}"
        if set(networks_of(service)) != set(networks_of(other)):
            service.fail("networks", f"{reason}, whose networks differ: move this key to {main}, or remove it")
        yield _ignored(service, "networks", reason)


def _ignored_network_keys(service: Section, stack: Stack, name: str) -> Iterator[str]:
    mode = service.text("network_mode")
    if mode and mode not in MODES and not namespace_owner(service, "network_mode", stack.services):
        reason = f"containers may be on different nodes; the supported values are {', '.join(MODES)} and service:NAME"
        if mode not in _DEFAULT_BRIDGE:
            service.fail("network_mode", f"{reason}: write one of them, or use `networks`")
        if "networks" not in service and _has_others_in_default_network(stack):
            service.fail(
                "network_mode", "the service would join the network `default`: remove this key, or use `networks`"
            )
        yield _ignored(service, "network_mode", reason)
    if "ports" in service and is_on_host_network(service, stack):
        reason = "the service uses the nodes' own network, on which all its ports are open: remove the key"
        for port in service.sections("ports"):
            if not is_wildcard(port.host_address("host_ip")):
                port.fail("", f"{reason}, and let the program listen on this address")
        if not any(port.host_address("host_ip") for port in service.sections("ports")):  # a database needs this
            yield _ignored(service, "ports", reason)
    if "networks" in service and mode in MODES:
        reason = f"the service has `network_mode: {mode}`: remove one of the keys"
        if mode == HOST_MODE:
            service.fail("networks", reason)
        yield _ignored(service, "networks", reason)
    for network in networks_of(service):
        for key, reason in ignored_addresses(service, network, definition_of(stack, network)):
            yield _ignored(service.section("networks").section(network), key, reason)
    for target, alias in links_of(service):
        if is_ambiguous(stack, target, alias):
            service.fail("links", f"{alias} also stands for another service: use the name {target}")


def _has_others_in_default_network(stack: Stack) -> bool:
    """Return whether the network `default` has members that Compose would keep apart from Docker's default bridge."""
    services = (Section(table, "") for key, table in stack.services.items() if not shares_network(stack, key))
    others = (service for service in services if service.text("network_mode") not in _DEFAULT_BRIDGE)
    is_shared = is_external(definition_of(stack, DEFAULT_NETWORK))
    return is_shared or any(DEFAULT_NETWORK in networks_of(service) for service in others)


def _ignored_sharing(service: Section, stack: Stack, name: str) -> Iterator[str]:
    """Yield warnings for what the service would share with other containers, which may be on other nodes."""
    for option in ignored_namespaces(service):
        if option.name not in NAMESPACE_KEYS:
            reason = f"tasks do not share this namespace; write {option.example}, or remove the key"
            if option.name == "userns_mode":
                service.fail(option.name, "tasks have no user namespace of their own: remove the key, and set `user`")
            yield _ignored(service, option.name, reason)
        elif not namespace_owner(service, option.name, stack.services):
            reason = f"other containers may be on other nodes; write service:NAME or {option.example}"
            yield _ignored(service, option.name, reason)
    for text in service.texts("volumes_from"):
        other = text.partition(":")[0]
        if text.startswith("container:"):
            service.fail("volumes_from", f"{text} may be on another node: name its volumes in `volumes`")
        if other in stack.services and not is_main_of(stack, name, other):
            if not _names_its_volumes(stack.services[other]):
                service.fail("volumes_from", f"unnamed volumes cannot be shared here: name all volumes of {other}")
            yield service.warning(
                "volumes_from", f"shares only the named volumes and paths in the `volumes` of {other}\n"
            )


def _names_its_volumes(service: Table) -> bool:
    """Return whether the service has mounts, and no unnamed volume. Without any, it has only those of its image."""
    mounts = service.get("volumes") or ()
    has_unnamed = any(mount["type"] == "volume" and not mount.get("source") for mount in mounts)
    return bool(mounts or service.get("volumes_from")) and not has_unnamed


def _ignored_values(service: Table, path: str, stack: Stack) -> Iterator[str]:
    whole = Section(service, path)
    for owner in (whole, whole.section("deploy"), *_descendants(whole, ["volumes", "volume"])):
        for key in own_labels(owner.mapping("labels")):
            owner.section("labels").fail(key, "it has no effect here: move it to the volume in the section `volumes`")
    for volume in Section(service, path).sections("volumes"):
        bind, settings = volume.section("bind"), volume.section("volume")
        if bind.text("recursive") == "writable":
            yield _ignored(bind, "recursive", "the only supported values are enabled and disabled")
        for key in ("nocopy", "subpath"):
            if key in settings and not volume.text("source"):
                yield _ignored(settings, key, "the volume has no name")
    for host in service.get("extra_hosts") or ():
        if host and ":" not in host:
            yield Section(service, path).warning("extra_hosts", f"{host!r} is ignored: write it like name:192.0.2.1\n")
