"""Finds unsupported keys in a stack. docs/reference/compose.md is generated from the tables in this module."""

from collections.abc import Iterator, Sequence

from core.volumes import own_labels
from pyswarm.client.compose.document import StackError, Table
from pyswarm.client.compose.fixed_addresses import ignored_addresses
from pyswarm.client.compose.load import SECTIONS, Stack
from pyswarm.client.compose.mounts import unknown_options
from pyswarm.client.compose.names import is_external
from pyswarm.client.compose.networks import (
    MODES,
    bridge_options,
    definition_of,
    is_ambiguous,
    is_on_host_network,
    links_of,
    networks_of,
)
from pyswarm.client.compose.section import Section
from pyswarm.client.compose.services import NO_NEW_PRIVILEGES

_IGNORED_BY_REASON = {
    "`stack deploy` does not watch files; run it again after a change": "develop",
    "`stack deploy` shows no output of containers; use `stack logs`": "attach",
    "a service's spec has no annotations; use `labels`": "annotations",
    "containers in a shared network are found by their own names, without further aliases": "external_links",
    "a service's only CPU settings are a limit and a reservation": (
        "cpu_count cpu_percent cpu_period cpu_quota cpu_rt_period cpu_rt_runtime cpu_shares cpuset"
    ),
    "a service's only memory settings are a limit and a reservation": "mem_swappiness memswap_limit oom_kill_disable",
    "a service cannot get the host's devices; `cap_add` grants capabilities": "device_cgroup_rules devices privileged",
    "each task has its own cgroup and namespaces": "cgroup cgroup_parent cgroupns_mode ipc pid userns_mode uts",
    "each node pulls the image for its own platform when it needs it": "platform pull_policy pull_refresh_after",
    "tasks have no lifecycle hooks": "post_start pre_stop",
    "the cluster chooses it": "mac_address",
    "a service's spec has no such setting": "blkio_config domainname runtime storage_opt",
    "a service's spec has no such setting; mount a tmpfs at `/dev/shm`": "shm_size",
    "only `no-new-privileges` is supported; it is used, without a warning": "security_opt",
}
IGNORED = {key: reason for reason, keys in _IGNORED_BY_REASON.items() for key in keys.split()}
"""Keys of a service, with the reasons. One warning lists all that a stack has."""
IGNORED_PATHS = {
    **{
        f"services.*.networks.*.{key}": "the cluster chooses it"
        for key in ("interface_name", "link_local_ips", "mac_address")
    },
    "services.*.build.cache_to": "the cache stays in the engine that builds",
    "services.*.build.isolation": "only Windows containers have this setting",
    **{f"services.*.build.{key}": "the cluster stores no attestations" for key in ("provenance", "sbom")},
    **{f"services.*.build.secrets.{key}": "`RUN --mount` sets it" for key in ("uid", "gid", "mode")},
    "services.*.build.tags": "the cluster names a build after its stack and service",
    "services.*.networks.*.priority": "the cluster chooses the order of a task's networks",
    "services.*.networks.*.gw_priority": "the cluster chooses the network with the default route",
    "services.*.ports.app_protocol": "published ports forward all application protocols alike",
    "services.*.volumes.bind.selinux": "the mounts of a service are not relabelled for SELinux",
    "services.*.volumes.volume.labels": "a volume's labels come from the section `volumes`",
    "networks.*.ipam.options": "the cluster's address management has no options",
    "secrets.*.driver_opts": "pyswarm has no drivers for secrets",
}
"""Nested keys, with the reasons. `*` stands for any name. A key in a list's items follows the list's key."""
DEPRECATED = {
    "expose": "Exposing ports is unnecessary - services on the same network can access each other's containers on any "
    "port.",
}
REFUSED = {
    "credential_spec": "Windows containers are not supported",
    "gpus": "reserve them with deploy.resources.reservations.generic_resources",
    "models": "run the model as a service",
    "pre_start": "run the command as a service, and wait for it with `depends_on`",
    "provider": "only containers run in a cluster",
    "use_api_socket": "mount the socket with `volumes`",
    "volumes_from": "define the volume in the section `volumes`, and name it in each service that shares it",
}


def check(stack: Stack) -> Iterator[str]:
    """Yield warnings for keys without effect. Raise StackError if a service has a key of `REFUSED`."""
    used: dict[str, list[str]] = {}
    for name, service in stack.services.items():
        for key in service:
            if key in REFUSED:
                raise StackError(service.places[key], f"services.{name}.{key}", f"not possible here: {REFUSED[key]}")
            if key != "security_opt" or not NO_NEW_PRIVILEGES.issuperset(service[key]):
                used.setdefault(key, []).append(str(service.places[key]))
        yield from _ignored_values(service, f"services.{name}", stack)
        yield from _ignored_network_keys(Section(service, f"services.{name}"), stack)
    for definition in (definition_of(stack, key) for key in stack.networks):
        for option in bridge_options(definition):
            yield _ignored(definition.section("driver_opts"), option, "a bridge network becomes an overlay network")
    for section in ("services", *SECTIONS):
        for name, table in getattr(stack, section).items():
            yield from _ignored_in(section, Section(table, f"{section}.{name}"))
    if ignored := sorted(IGNORED.keys() & used.keys()):
        places = ", ".join(f"{key} ({used[key][0]})" for key in ignored)
        yield f"Ignoring unsupported options: {places}\n"
    if deprecated := sorted(DEPRECATED.keys() & used.keys()):
        lines = "\n\n".join(f"{key}: {DEPRECATED[key]}" for key in deprecated)
        yield f"Ignoring deprecated options:\n\n{lines}\n"


def _ignored_in(section: str, definition: Section) -> Iterator[str]:
    """Yield warnings for the nested keys of a service, network, volume, secret or config."""
    for path, reason in IGNORED_PATHS.items():
        first, _, *parents, key = path.split(".")
        for parent in _descendants(definition, parents) if first == section else ():
            if key in parent:
                yield _ignored(parent, key, reason)
    if section != "volumes" and is_external(definition):  # an external volume with such keys is refused
        for key in definition.table:
            if key not in ("external", "name") and not key.startswith("x-"):
                yield _ignored(definition, key, f"the {section.removesuffix('s')} is external")


def _descendants(parent: Section, keys: Sequence[str]) -> Iterator[Section]:
    """Yield the mappings to which `keys` lead. See IGNORED_PATHS."""
    if not keys:
        yield parent
        return
    for key in parent.table if keys[0] == "*" else keys[:1]:
        for child in (parent.section(key), *parent.sections(key)):
            yield from _descendants(child, keys[1:])


def _ignored(parent: Section, key: str, reason: str) -> str:
    return f"{parent.table.place_of(key)}: {parent.path}.{key}: ignored, because {reason}\n"


def _ignored_network_keys(service: Section, stack: Stack) -> Iterator[str]:
    mode = service.text("network_mode")
    if mode and mode not in MODES:
        reason = f"containers of a service are on different nodes; the supported values are {' and '.join(MODES)}"
        yield _ignored(service, "network_mode", reason)
    if "ports" in service and is_on_host_network(service, stack):
        yield _ignored(service, "ports", "the service uses the nodes' own network, on which all its ports are open")
    if "networks" in service and mode in MODES:
        yield _ignored(service, "networks", f"the service has `network_mode: {mode}`")
    for network in networks_of(service):
        for key, reason in ignored_addresses(service, network, definition_of(stack, network)):
            yield _ignored(service.section("networks").section(network), key, reason)
    for target, alias in links_of(service):
        if is_ambiguous(stack, target, alias):
            yield _ignored(service, "links", f"{alias} also stands for another service: use the name {target}")


def _ignored_values(service: Table, path: str, stack: Stack) -> Iterator[str]:
    for owner in (Section(service, path), Section(service, path).section("deploy")):
        labels = owner.section("labels")
        for key in own_labels(owner.mapping("labels")):
            yield (
                f"{labels.table.place_of(key)}: {labels.path}: {key} has no effect here: move it to the labels of the "
                "volume in the section `volumes`\n"
            )
    for volume in Section(service, path).sections("volumes"):
        bind, settings = volume.section("bind"), volume.section("volume")
        if bind.text("recursive") == "writable":
            yield _ignored(bind, "recursive", "the only supported values are enabled and disabled")
        for key in ("nocopy", "subpath"):
            if key in settings and not volume.text("source"):
                yield _ignored(settings, key, "the volume has no name")
    for host in service.get("extra_hosts") or ():
        if ":" not in host:
            yield (
                f"{service.places['extra_hosts']}: {path}.extra_hosts: {host!r} is ignored: write it like "
                "name:192.0.2.1\n"
            )
    for text in service.get("tmpfs") or ():
        if options := unknown_options(text):
            yield (
                f"{service.places['tmpfs']}: {path}.tmpfs: nothing is mounted at {text.partition(':')[0]}, because the "
                f"option {options[0]} is not possible here\n"
            )
