"""The rules of the teams' policy. `manager/teams/policy.py` enforces them, and automatic rollbacks obey them.

A rule decides by the names in a spec, so its text is the same whether or not a foreign object exists.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import fields, is_dataclass
from ipaddress import IPv6Address, ip_address
from posixpath import join
from typing import Any

from core.clock import SECOND
from core.docker.images import CLUSTER_REGISTRY, is_cluster_image, registry_of, split_reference
from core.docker.project_files import FILES_LABEL
from core.errors import InvalidArgument, NotFound
from core.ids import is_id
from core.model import (
    BindOptions,
    ContainerSpec,
    LogDriver,
    Mount,
    MountType,
    Network,
    Node,
    Privileges,
    ResourceRequirements,
    Resources,
    Router,
    RouterSpec,
    RunOptions,
    ServiceMode,
    ServiceSpec,
    Team,
    TeamSpec,
    VolumeOptions,
)
from core.model.secrets_and_configs import SECRETS_FOLDER
from core.settings import paths, volumes
from core.settings.label_families import quoted
from core.settings.labels import STACK
from core.settings.routes import wildcard_of
from core.settings.service import settings_of
from core.settings.sidecars import NETWORK
from core.settings.socket_mounts import normal_path
from core.settings.teams import covers, is_own, is_system_path, matches_pattern, port_range, stack_of
from manager.rules.team_fields import FIELDS, HOST_FILES, LABELS, RESERVED_LABELS, VALUES
from manager.rules.team_references import named_objects, named_ports, named_routes, volume_prefix
from manager.rules.team_refusal import Refusal, allow_flag
from manager.rules.teams import gateway_of, suits_team, team_of
from manager.state.store import View, lookup

_LONGEST_STOP = 3600 * SECOND
"""A task that is stopping no longer counts against the quota."""
_MOST_CPU_SHARES = 4096
"""Half of the router's weight, so that no team's task takes precedence over it."""
_IMAGE_ID = re.compile(r"(sha256:)?[0-9a-f]+")
_HUB = re.compile(r"((index\.)?docker\.io/)?(library/)?", re.IGNORECASE)
_LOCAL_LAST_LABEL = re.compile(r"localhost|localdomain|invalid|\d+|0x[0-9a-f]*")
"""The last label of a host name that may lead to the node. Resolvers also read 127.1 and 0x7f000001 as addresses."""
_PROJECT_COPY = re.compile(rf"/{re.escape(CLUSTER_REGISTRY)}/\w[\w.-]*")
"""The source of a bind mount whose files are copied from a project."""


def broken_rules(view: View, spec: ServiceSpec) -> list[str]:
    """Return why a service may not have this spec. Outside teams, the only rule is not to use what a team owns."""
    if (team := team_of(view, spec.name)) is not None:
        return list(dict.fromkeys(map(str, Rules(view, team.spec).of_service(spec))))
    return [
        f"{used} belongs to team {other.spec.name}, so only the team's stacks can use it"
        for other in view.all(Team)
        for used in taken_from(other.spec, spec)
    ]


def taken_from(team: TeamSpec, spec: ServiceSpec) -> Iterator[str]:
    """Yield the team's objects, host names and ports that the service uses. It may join the team's networks."""
    for noun, name in named_objects(spec):
        if is_own(team, name):
            yield f"the {noun} {name}"
    for route in named_routes(spec):
        for host in route.hosts:
            if any(covers(domain, host) or wildcard_of(domain) == host for domain in team.domains):
                yield f"the host name {host}"
    for port in named_ports(spec):
        if _has_port(team, port):
            yield f"the port {port}"


def why_no_registry_image(image: str) -> str:
    """Return why a name could select an image that only a node has, or a server on the node; empty if it cannot."""
    # The engine drops Docker Hub's prefix before it looks among its own images.
    name = _HUB.sub("", image, count=1)
    if _may_be_local(registry_of(name)) or _IMAGE_ID.fullmatch(name):
        return f"the image {image}, which may be an id or in a registry on the node: write it like nginx:1.27"
    return ""


class Rules:
    """Each method yields the broken rules of one team, which need not be stored yet."""

    def __init__(self, view: View, team: TeamSpec) -> None:
        self._view = view
        self._team = team

    def refusal(self, what: str, flag: str = "", drawback: str = "") -> Refusal:
        name = self._team.name
        return Refusal(name, what, flag, drawback, is_team_stored=self._view.named(Team, name) is not None)

    def unless_allowed(self, exception: str, what: str) -> Iterator[Refusal]:
        if exception not in self._team.allow:
            yield self.refusal(what, allow_flag(exception))

    def of_object(self, noun: str, name: str, labels: Mapping[str, str]) -> Iterator[Refusal]:
        """Yield the rules about the labels of one of the team's objects."""
        stack = labels.get(STACK, stack_of(name))
        if stack != stack_of(name):
            yield self.refusal(f"the name {name} in the stack {quoted(stack)}: such names belong to {stack_of(name)}")
        yield from self._labels(noun, labels)

    def of_fields(self, item: Any) -> Iterator[Refusal]:
        """Yield the fields of a dataclass, and of those in it, that are refused or unknown."""
        row = FIELDS.get(type(item))
        known = f"{row.free} {row.checked}".split() if row else []
        for field in fields(item):
            value = getattr(item, field.name)
            if field.name in known:
                parts = value if isinstance(value, tuple) else (value,)
                for part in filter(is_dataclass, parts):
                    yield from self.of_fields(part)
            elif value != getattr(type(item)(), field.name):
                yield self.refusal(f"the option {field.name} of {type(item).__name__}")

    def of_service(self, spec: ServiceSpec) -> Iterator[Refusal]:
        """Yield all rules that the spec breaks.

        Bind mounts come last, because the client finds a refused key by checking specs without the project's copies.
        """
        container = spec.task.container
        labels = {key: value for key, value in spec.labels.items() if not _is_path_label(key)}
        yield from self.of_object("service", spec.name, labels)
        yield from self.of_object("container", spec.name, container.labels)
        yield from self.of_fields(spec)
        yield from self._capabilities_and_devices(container)
        yield from self._resources(spec)
        yield from self._listed_values(spec)
        yield from self._foreign_objects(spec)
        yield from self._image(container.image)
        yield from self._lifecycle(spec)
        yield from self._mount_targets(container)
        yield from self._routes_and_ports(spec)
        yield from self._networks(spec)
        for mount in sorted(container.mounts, key=lambda mount: mount.type is MountType.BIND):
            yield from self._mount(spec, mount)
        yield from self._labels("service", _unused_path_labels(spec))

    def of_volume(self, labels: Mapping[str, str]) -> Iterator[Refusal]:
        """Yield the rules about a volume's labels, which come from a mount or from `volume update`."""
        yield from self._labels("volume", labels)
        templated = [key for key, text in volumes.own_labels(labels).items() if "{{" in text]
        if templated:
            yield self.refusal(f"a template in the label {templated[0]}")
        if FILES_LABEL in labels and not is_own(self._team, split_reference(labels[FILES_LABEL])[0]):
            yield self.refusal(f"the label {FILES_LABEL} with files that are not the team's")
        settings = volumes.settings_of(labels)
        if settings.backup_mode is volumes.BackupMode.LIVE:
            yield self.refusal("the backup mode live: use pause or stop")
        if settings.backup:
            yield from self.of_target(settings.backup.target)
        if settings.standby:
            yield from self.of_node(settings.standby.node)

    def of_target(self, name: str) -> Iterator[Refusal]:
        if name:
            yield from self.unless_allowed(f"backup:{name}", f"the backup target {name}")

    def of_node(self, ref: str) -> Iterator[Refusal]:
        try:
            is_suitable = not ref or suits_team(self._team, lookup(self._view, Node, ref))
        except NotFound, InvalidArgument:
            return  # the node is checked again when it gets data
        if not is_suitable:
            yield self.refusal(f"the node {ref}, which is outside the team's constraints", "--constraint-rm CONSTRAINT")

    def of_values(self, what: str, values: Iterable[str]) -> Iterator[Refusal]:
        allowed = VALUES[what].split()
        for value in values:
            if value and value not in allowed:
                yield self.refusal(f"{what} {quoted(value)}: teams can use {', '.join(allowed)}")

    def _labels(self, noun: str, keys: Iterable[str]) -> Iterator[Refusal]:
        allowed = LABELS[noun].split()
        allowed += [item.removeprefix("label:") for item in self._team.allow if item.startswith("label:")]
        for key in keys:
            is_reserved = key.lower().startswith(RESERVED_LABELS)
            if not is_reserved or any(matches_pattern(pattern, key) for pattern in allowed):
                continue
            what = f"the {noun} label {quoted(key)}"
            if key.startswith("traefik."):
                yield self.refusal(f"{what}: use x-routes instead", "--allow 'label:traefik.*'")
            else:
                yield self.refusal(what, allow_flag(f"label:{key[:80]}"))

    def _capabilities_and_devices(self, container: ContainerSpec) -> Iterator[Refusal]:
        for capability in container.cap_add:
            name = capability.upper().removeprefix("CAP_")
            if name not in VALUES["cap_add"].split():
                yield from self.unless_allowed(f"cap:{name}", f"cap_add {name}")
        for device in _run_options(container).devices:
            is_path = device.startswith("/")  # otherwise it is a CDI name, which can contain colons
            source = device.partition(":")[0] if is_path else device
            yield from self.unless_allowed(f"device:{source}", f"the device {source}")

    def _resources(self, spec: ServiceSpec) -> Iterator[Refusal]:
        container = spec.task.container
        resources = spec.task.resources or ResourceRequirements()
        reserved = resources.reservations or Resources()
        limits = resources.limits or Resources()
        options = _run_options(container)
        if options.gpus or reserved.generic:
            yield from self.unless_allowed("gpus", "gpus and generic resources")
        if container.oom_score_adj < 0:
            yield self.refusal("a negative oom_score_adj")
        swap_bytes = resources.swap_bytes or 0
        if not 0 <= swap_bytes <= limits.memory_bytes:
            yield self.refusal("more swap than the memory limit")
        if not 0 <= options.memswap_limit <= 2 * limits.memory_bytes:
            yield self.refusal("a memswap_limit of more than twice the service's memory limit")
        if options.cpu_shares > _MOST_CPU_SHARES:
            yield self.refusal(f"cpu_shares above {_MOST_CPU_SHARES}")
        if options.cpu_period and options.cpu_quota <= 0:
            yield self.refusal("cpu_period without cpu_quota, which would lift the default limit")

    def _listed_values(self, spec: ServiceSpec) -> Iterator[Refusal]:
        """Yield the rules about the options whose allowed values are in VALUES."""
        container = spec.task.container
        privileges = container.privileges or Privileges()
        log = spec.task.log_driver or LogDriver()
        yield from self.of_values("tmpfs option", _tmpfs_option_names(container))
        yield from self.of_values("security_opt", _run_options(container).security_opt)
        yield from self.of_values("seccomp", [privileges.seccomp])
        yield from self.of_values("apparmor", [privileges.apparmor])
        yield from self.of_values("sysctls", container.sysctls)
        yield from self.of_values("ulimits", (limit.name for limit in container.ulimits))
        yield from self.of_values("ipc", [_run_options(container).ipc])
        yield from self.of_values("cgroup", [_run_options(container).cgroup])
        if log.name == "journald":
            yield from self.unless_allowed("log:journald", "the log driver journald, which writes to the node's log")
        else:
            yield from self.of_values("log driver", [log.name])
        yield from self.of_values("log option", log.options)

    def _foreign_objects(self, spec: ServiceSpec) -> Iterator[Refusal]:
        for noun, name in named_objects(spec):
            if is_own(self._team, name):
                continue
            what = f"the {noun} {name}, which is not the team's: begin its name with {stack_of(spec.name)}_"
            if noun == "secret":
                yield from self.unless_allowed(f"secret:{name}", what)
            else:
                yield self.refusal(what)

    def _image(self, image: str) -> Iterator[Refusal]:
        if not is_cluster_image(image) and (reason := why_no_registry_image(image)):
            yield self.refusal(reason)

    def _lifecycle(self, spec: ServiceSpec) -> Iterator[Refusal]:
        """Yield the rules about how tasks start and stop."""
        if spec.mode in (ServiceMode.GLOBAL, ServiceMode.GLOBAL_JOB):
            yield from self.unless_allowed("global", "a global mode")
        cron = settings_of(spec).cron
        if cron and _may_repeat_within_a_minute(cron.expression):
            yield self.refusal("a schedule with more than one run a minute")
        if (spec.task.container.stop_grace_period or 0) > _LONGEST_STOP:
            yield self.refusal("a stop_grace_period of more than an hour")

    def _mount_targets(self, container: ContainerSpec) -> Iterator[Refusal]:
        for target in _targets(container, self._team):
            if "{{" in target or is_system_path(target):
                yield self.refusal(f"a mount at {quoted(target)}, which may replace a part of /proc, /sys or /dev")

    def _routes_and_ports(self, spec: ServiceSpec) -> Iterator[Refusal]:
        gateway = gateway_of(self._view)
        for route in named_routes(spec):
            yield from self.of_fields(route)
            for host in route.hosts:
                if not any(covers(domain, host) for domain in self._team.domains):
                    yield self.refusal(
                        f"the host name {host}, which is outside the team's domains", f"--domains '{host}'"
                    )
                elif gateway is not None and host in (gateway.spec.host, wildcard_of(gateway.spec.host)):
                    yield self.refusal(f"the host name {host}, because the gateway needs it")
        for port in named_ports(spec):
            if not _has_port(self._team, port):
                yield self._port_refusal(port)

    def _port_refusal(self, port: int) -> Refusal:
        router = next((item.spec for item in self._view.all(Router)), RouterSpec())
        flag = f"--ports {port}"
        if port == router.http_port or (router.tls and port == router.https_port):
            what = f"the published port {port}: use a route instead, like `x-routes: [HOST_NAME:CONTAINER_PORT]`"
            return self.refusal(what, flag, drawback="all routes of the cluster need this port")
        return self.refusal(f"the published port {port}: use a route or an automatic port", flag)

    def _networks(self, spec: ServiceSpec) -> Iterator[Refusal]:
        stack = stack_of(spec.name)
        for name in _node_networks(spec):
            what = f"the nodes' network {name}: attach the service to one of the team, like {stack}_default"
            yield from self.unless_allowed(f"network:{name}", what)
        for reference in spec.task.networks:
            ref = reference.network_id
            name = _network_name(self._view, ref)
            if is_own(self._team, name):
                continue
            if f"network:{name}" not in self._team.allow:
                exception = allow_flag(f"network:{'NAME' if is_id(ref) else ref}")
                yield self.refusal(f"the network {ref}, which is not the team's", exception)
            elif reference.address:
                yield self.refusal(f"a fixed address in the shared network {ref}")

    def _mount(self, spec: ServiceSpec, mount: Mount) -> Iterator[Refusal]:
        bind = mount.bind or BindOptions()
        volume = mount.volume or VolumeOptions()
        yield from self.of_values("propagation", [bind.propagation])
        yield from self.of_values("volume driver", [volume.driver])
        yield from self.of_volume(volume.labels)
        if mount.type is MountType.BIND:
            yield from self._bind_source(mount, bind)
        elif "{{" in mount.source:
            # Without a separator before it, the template could complete the name of another team's stack.
            prefix = volume_prefix(spec, mount)
            if "_" not in prefix and "." not in prefix:
                yield self.refusal(f"the volume {mount.source}: write {stack_of(spec.name)}_ before the template")

    def _bind_source(self, mount: Mount, bind: BindOptions) -> Iterator[Refusal]:
        source = mount.source
        if "{{" in source:
            yield self.refusal(f"a template in the source of the bind mount at {mount.target}")
            return
        if mount.files and _PROJECT_COPY.fullmatch(source):
            return
        if source in HOST_FILES:
            if mount.read_only and not bind.selinux:
                return
            advice = "mount it read-only"
        else:
            advice = "use a volume, or `--project-paths copy` for a project's files"
        path = source.rstrip("/") or "/"
        yield from self.unless_allowed(f"bind:{path}", f"the bind mount of {source}: {advice}")


def _may_be_local(registry: str) -> bool:
    """Return whether a registry's host, which may have a port, can be the node itself or a link-local address."""
    host = re.sub(r":\d+\Z", "", registry).strip("[].")
    try:
        address = ip_address(host)
    except ValueError:
        last_label = host.rpartition(".")[2]
        return _LOCAL_LAST_LABEL.fullmatch(last_label) is not None
    if isinstance(address, IPv6Address) and address.ipv4_mapped:
        address = address.ipv4_mapped
    return address.is_loopback or address.is_link_local or address.is_unspecified


def _may_repeat_within_a_minute(cron_expression: str) -> bool:
    parts = cron_expression.split()
    begins_with_seconds = len(parts) > 5
    return begins_with_seconds and not parts[0].isdecimal()


def _run_options(container: ContainerSpec) -> RunOptions:
    return container.run_options or RunOptions()


def _tmpfs_option_names(container: ContainerSpec) -> Iterator[str]:
    """Yield the names of the options of all tmpfs mounts: `size` and `ro` for `/tmp:size=1m,ro`."""
    option_lists = [text.partition(":")[2] for text in _run_options(container).tmpfs]
    for mount in container.mounts:
        if mount.tmpfs:
            option_lists += mount.tmpfs.options
    for option_list in option_lists:
        for option in option_list.split(","):
            yield option.partition("=")[0]


def _node_networks(spec: ServiceSpec) -> tuple[str, ...]:
    """Return the nodes' own networks that the tasks join. A task without any network joins the default bridge."""
    if spec.task.node_networks:
        return spec.task.node_networks
    sidecar = settings_of(spec).sidecar
    shares_network = sidecar is not None and NETWORK in sidecar.shares
    if spec.task.networks or shares_network:
        return ()
    return ("bridge",)


def _network_name(view: View, ref: str) -> str:
    try:
        network = view.network(ref) or lookup(view, Network, ref)
    except NotFound, InvalidArgument:
        return ref  # a deployment may still create it
    return network.spec.name


def _targets(container: ContainerSpec, team: TeamSpec) -> Iterator[str]:
    """Yield the targets of all mounts, except the host's own /proc, /sys and /dev where an admin has allowed them."""
    for mount in container.mounts:
        is_hosts = f"bind:{mount.source}" in team.allow and is_system_path(mount.source) and not mount.files
        if not is_hosts or "{{" in mount.target:
            yield mount.target
    yield from (text.partition(":")[0] for text in _run_options(container).tmpfs)
    yield from (join(SECRETS_FOLDER, item.file.name) for item in container.secrets)
    yield from (item.file.name for item in container.configs)


def _is_path_label(key: str) -> bool:
    return key.startswith(f"{paths.PREFIX}/")


def _unused_path_labels(spec: ServiceSpec) -> Iterator[str]:
    """Yield the keys of the labels about host paths that the service does not mount."""
    mounts = spec.task.container.mounts
    sources = {normal_path(mount.source) for mount in mounts if mount.type is MountType.BIND and not mount.files}
    for key in filter(_is_path_label, spec.labels):
        path = normal_path(key.removeprefix(paths.PREFIX))
        if path not in sources:
            yield key


def _has_port(team: TeamSpec, port: int) -> bool:
    return any(port in port_range(text) for text in team.ports)
