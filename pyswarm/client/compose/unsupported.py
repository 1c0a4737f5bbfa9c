"""Finds unsupported keys in the services of a stack."""

from collections.abc import Iterator

from core.volumes import own_labels
from pyswarm.client.compose.document import StackError, Table
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.mounts import unknown_options
from pyswarm.client.compose.section import Section
from pyswarm.client.compose.services import HOST_MODE, NO_NEW_PRIVILEGES, is_on_host_network

_IGNORED = frozenset(
    {
        "attach",
        "blkio_config",
        "build",
        "cgroup",
        "cgroup_parent",
        "cgroupns_mode",
        "cpu_count",
        "cpu_percent",
        "cpu_period",
        "cpu_quota",
        "cpu_rt_period",
        "cpu_rt_runtime",
        "cpu_shares",
        "cpuset",
        "develop",
        "device_cgroup_rules",
        "devices",
        "domainname",
        "external_links",
        "ipc",
        "links",
        "mac_address",
        "mem_swappiness",
        "memswap_limit",
        "oom_kill_disable",
        "pid",
        "platform",
        "post_start",
        "pre_stop",
        "privileged",
        "pull_policy",
        "pull_refresh_after",
        "runtime",
        "security_opt",
        "shm_size",
        "storage_opt",
        "userns_mode",
        "uts",
    }
)
_IGNORED_IN_NETWORK = ("interface_name", "ipv4_address", "ipv6_address", "link_local_ips", "mac_address")
_POINTLESS = {
    "container_name": "Setting the container name is not supported.",
    "expose": "Exposing ports is unnecessary - services on the same network can access each other's containers on any "
    "port.",
}
_REFUSED = {
    "credential_spec": "Windows containers are not supported",
    "gpus": "reserve them with deploy.resources.reservations.generic_resources",
    "label_file": "write the labels into `labels`",
    "models": "run the model as a service",
    "provider": "only containers run in a cluster",
    "use_api_socket": "mount the socket with `volumes`",
    "volumes_from": "define the volume in the section `volumes`, and name it in each service that shares it",
}


def check(stack: Stack) -> Iterator[str]:
    """Yield warnings for keys without effect. Raise StackError if a service has a key of `_REFUSED`."""
    used: dict[str, list[str]] = {}
    for name, service in stack.services.items():
        for key in service:
            if key in _REFUSED:
                raise StackError(service.places[key], f"services.{name}.{key}", f"not possible here: {_REFUSED[key]}")
            if key != "security_opt" or not NO_NEW_PRIVILEGES.issuperset(service[key]):
                used.setdefault(key, []).append(str(service.places[key]))
        yield from _ignored_values(service, f"services.{name}", stack)
    if ignored := sorted(_IGNORED & used.keys()):
        places = ", ".join(f"{key} ({used[key][0]})" for key in ignored)
        yield f"Ignoring unsupported options: {places}\n"
    if pointless := sorted(_POINTLESS.keys() & used.keys()):
        lines = "\n\n".join(f"{key}: {_POINTLESS[key]}" for key in pointless)
        yield f"Ignoring deprecated options:\n\n{lines}\n"


def _ignored_values(service: Table, path: str, stack: Stack) -> Iterator[str]:
    for owner in (Section(service, path), Section(service, path).section("deploy")):
        labels = owner.section("labels")
        for key in own_labels(owner.mapping("labels")):
            yield (
                f"{labels.table.place_of(key)}: {labels.path}: {key} has no effect here: move it to the labels of the "
                "volume in the section `volumes`\n"
            )
    if "network_mode" in service and service["network_mode"] != HOST_MODE:
        yield (
            f"{service.places['network_mode']}: {path}.network_mode: ignored, because containers of a service are on "
            f"different nodes; the only supported value is {HOST_MODE}\n"
        )
    if "ports" in service and is_on_host_network(Section(service, path), stack):
        yield (
            f"{service.places['ports']}: {path}.ports: ignored, because the service uses the nodes' own network, on "
            "which all its ports are open\n"
        )
    networks = Section(service, path).section("networks")
    for network in map(networks.section, networks.table):
        for key in (key for key in _IGNORED_IN_NETWORK if key in network):
            yield f"{network.table.place_of(key)}: {network.path}.{key}: ignored, because the cluster chooses it\n"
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
