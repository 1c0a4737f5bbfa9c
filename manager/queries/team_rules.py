"""The rules of the teams' policy. `manager/teams/policy.py` enforces them, and automatic rollbacks obey them.

A rule decides by the names in a spec, so its text is the same whether or not a foreign object exists.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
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
    RunOptions,
    ServiceMode,
    ServiceSpec,
    Team,
    TeamSpec,
    VolumeOptions,
)
from core.model.routes import Route
from core.settings import paths, volumes
from core.settings.label_families import quoted
from core.settings.labels import STACK
from core.settings.one_offs import OF_STACK, ONE_OFF
from core.settings.routes import valid_routes, wildcard_of, with_routes
from core.settings.service import settings_of
from core.settings.sidecars import NETWORK
from core.settings.socket_mounts import normal_path
from core.settings.teams import covers, is_own, is_system_path, port_range, stack_of
from manager.queries.team_fields import FIELDS, HOST_FILES, LABELS, RESERVED_LABELS, VALUES
from manager.queries.teams import gateway_of, suits_team, team_of
from manager.state.store import View, lookup

_LONGEST_STOP = 3600 * SECOND
"""A task that is stopping no longer counts against the quota."""
_IMAGE_ID = re.compile(r"(sha256:)?[0-9a-f]+")
_HUB = re.compile(r"((index\.)?docker\.io/)?(library/)?", re.IGNORECASE)
_OWN_NAME = re.compile(rf'\{{\{{ *(\.Service\.Name|index \.Service\.Labels "{re.escape(STACK)}") *\}}\}}')


def broken_rules(view: View, spec: ServiceSpec) -> list[str]:
    """Return why a service may not have this spec. One of no team only may not use what belongs to a team."""
    if (team := team_of(view, spec.name)) is not None:
        return list(dict.fromkeys(Rules(view, team.spec).of_service(spec)))
    return [
        f"{used} belongs to team {other.spec.name}, so only the team's stacks can use it"
        for other in view.all(Team)
        for used in taken_from(other.spec, spec)
    ]


def taken_from(team: TeamSpec, spec: ServiceSpec) -> Iterator[str]:
    """Yield the team's objects, host names and ports that the service uses. It may join the team's networks."""
    yield from (f"the {noun} {name}" for noun, name in _references(spec) if is_own(team, name))
    for host in (host for route in _routes(spec) for host in route.hosts):
        if any(covers(domain, host) or wildcard_of(domain) == host for domain in team.domains):
            yield f"the host name {host}"
    yield from (f"the port {port}" for port in _ports(spec) if _has_port(team, port))


def why_no_registry_image(image: str) -> str:
    """Return why a name could select an image that only a node has, or a server on the node; empty if it cannot."""
    # The engine drops Docker Hub's prefix before it looks among its own images.
    name = _HUB.sub("", image, count=1)
    host = re.sub(r":\d+\Z", "", registry_of(name)).strip("[].")
    try:
        address = ip_address(host)
        address = (address.ipv4_mapped or address) if isinstance(address, IPv6Address) else address
        is_local = address.is_loopback or address.is_link_local or address.is_unspecified
    except ValueError:  # resolvers also read 127.1 and 0x7f000001 as addresses
        is_local = re.fullmatch(r"localhost|localdomain|invalid|\d+|0x[0-9a-f]*", host.rpartition(".")[2]) is not None
    if is_local or _IMAGE_ID.fullmatch(name):
        return f"the image {image}, which may be an id or in a registry on the node: write it like nginx:1.27"
    return ""


class Rules:
    """Each method yields the broken rules of one team, which need not be stored yet."""

    def __init__(self, view: View, team: TeamSpec) -> None:
        self._view, self._team = view, team

    def no(self, what: str, flag: str = "") -> str:
        """Return the text of a broken rule. `flag` is that of `team update` with which an admin can lift it."""
        name = self._team.name
        command = f"pyswarm team update {name} " if self._view.named(Team, name) else ""
        way = f"An admin can allow it with `{command}{flag}`" if flag else "No exception allows it"
        return f"the policy of team {name} refuses {what}. {way}"

    def unless_allowed(self, exception: str, what: str) -> Iterator[str]:
        if exception not in self._team.allow:
            yield self.no(what, f"--allow {exception}")

    def of_object(self, noun: str, name: str, labels: Mapping[str, str]) -> Iterator[str]:
        """Yield the rules about the labels of one of the team's objects."""
        if (stack := labels.get(STACK, stack_of(name))) != stack_of(name):
            yield self.no(f"the name {name} in the stack {quoted(stack)}: such names belong to {stack_of(name)}")
        yield from self._labels(noun, labels)

    def of_fields(self, item: Any) -> Iterator[str]:
        """Yield the fields of a dataclass, and of those in it, that are refused or unknown."""
        row = FIELDS.get(type(item))
        known = f"{row.free} {row.checked}".split() if row else []
        for field in fields(item):
            value = getattr(item, field.name)
            if field.name in known:
                parts = value if isinstance(value, tuple) else (value,)
                yield from (text for part in parts if is_dataclass(part) for text in self.of_fields(part))
            elif value != getattr(type(item)(), field.name):
                yield self.no(f"the option {field.name} of {type(item).__name__}")

    def of_service(self, spec: ServiceSpec) -> Iterator[str]:
        """Bind mounts come last. The client finds a refused key by checking specs without the project's copies."""
        container, labels = spec.task.container, spec.labels
        yield from self.of_object("service", spec.name, {k: v for k, v in labels.items() if not _is_path_label(k)})
        yield from self.of_object("container", spec.name, container.labels)
        yield from self.of_fields(spec)
        yield from self._privileges(spec)
        for noun, name in _references(spec):
            if not is_own(self._team, name):
                what = f"the {noun} {name}, which is not the team's: begin its name with {stack_of(spec.name)}_"
                yield from self.unless_allowed(f"secret:{name}", what) if noun == "secret" else [self.no(what)]
        if not is_cluster_image(container.image) and (reason := why_no_registry_image(container.image)):
            yield self.no(reason)
        if spec.mode in (ServiceMode.GLOBAL, ServiceMode.GLOBAL_JOB):
            yield from self.unless_allowed("global", "a global mode")
        times = cron.expression.split() if (cron := settings_of(spec).cron) else []
        if len(times) > 5 and not times[0].isdecimal():
            yield self.no("a schedule with more than one run a minute")
        if (container.stop_grace_period or 0) > _LONGEST_STOP:
            yield self.no("a stop_grace_period of more than an hour")
        for target in (item for item in _targets(container, self._team) if "{{" in item or is_system_path(item)):
            yield self.no(f"a mount at {quoted(target)}, which may replace a part of /proc, /sys or /dev")
        yield from self._reach(spec)
        yield from self._networks(spec)
        for mount in sorted(container.mounts, key=lambda mount: mount.type is MountType.BIND):
            yield from self._mount(spec, mount)
        sources = {normal_path(one.source) for one in container.mounts if one.type is MountType.BIND and not one.files}
        unused = (key for key in labels if _is_path_label(key) and normal_path(key[len(paths.PREFIX) :]) not in sources)
        yield from self._labels("service", dict.fromkeys(unused, ""))

    def of_volume(self, labels: Mapping[str, str]) -> Iterator[str]:
        """Yield the rules about a volume's labels, which come from a mount or from `volume update`."""
        yield from self._labels("volume", labels)
        if templated := [key for key, text in volumes.own_labels(labels).items() if "{{" in text]:
            yield self.no(f"a template in the label {templated[0]}")
        if FILES_LABEL in labels and not is_own(self._team, split_reference(labels[FILES_LABEL])[0]):
            yield self.no(f"the label {FILES_LABEL} with files that are not the team's")
        settings = volumes.settings_of(labels)
        if settings.backup_mode is volumes.BackupMode.LIVE:
            yield self.no("the backup mode live: use pause or stop")
        yield from self.of_target(settings.backup.target if settings.backup else "")
        yield from self.of_node(settings.standby.node if settings.standby else "")

    def of_target(self, name: str) -> Iterator[str]:
        if name:
            yield from self.unless_allowed(f"backup:{name}", f"the backup target {name}")

    def of_node(self, ref: str) -> Iterator[str]:
        try:
            is_suitable = not ref or suits_team(self._team, lookup(self._view, Node, ref))
        except (NotFound, InvalidArgument):
            return  # the node is checked again when it gets data
        if not is_suitable:
            yield self.no(f"the node {ref}, which is outside the team's constraints", "--constraint-rm CONSTRAINT")

    def _labels(self, noun: str, labels: Mapping[str, str]) -> Iterator[str]:
        allowed = [*LABELS[noun].split(), *(item[6:] for item in self._team.allow if item.startswith("label:"))]
        for key in (key for key in labels if key.lower().startswith(RESERVED_LABELS)):
            if not any(key.startswith(item[:-1]) if item.endswith("*") else key == item for item in allowed):
                what, exception = f"the {noun} label {quoted(key)}", f"label:{key[:80]}"
                if key.startswith("traefik."):
                    what, exception = f"{what}: use x-routes instead", "'label:traefik.*'"
                yield self.no(what, f"--allow {exception}")

    def of_values(self, what: str, values: Iterable[str]) -> Iterator[str]:
        allowed = VALUES[what].split()
        for value in (value for value in values if value and value not in allowed):
            yield self.no(f"{what} {quoted(value)}: teams can use {', '.join(allowed)}")

    def _privileges(self, spec: ServiceSpec) -> Iterator[str]:
        container, log = spec.task.container, spec.task.log_driver or LogDriver()
        options, privileges = container.run_options or RunOptions(), container.privileges or Privileges()
        resources = spec.task.resources or ResourceRequirements()
        for name in (name.upper().removeprefix("CAP_") for name in container.cap_add):
            if name not in VALUES["cap_add"].split():
                yield from self.unless_allowed(f"cap:{name}", f"cap_add {name}")
        for source in (device.partition(":")[0] if device[:1] == "/" else device for device in options.devices):
            yield from self.unless_allowed(f"device:{source}", f"the device {source}")
        if options.gpus or (resources.reservations or Resources()).generic:
            yield from self.unless_allowed("gpus", "gpus and generic resources")
        if container.oom_score_adj < 0:
            yield self.no("a negative oom_score_adj")
        if not 0 <= (resources.swap_bytes or 0) <= (resources.limits or Resources()).memory_bytes:
            yield self.no("more swap than the memory limit")
        of_tmpfs = [word for text in options.tmpfs for word in text.partition(":")[2].split(",")]
        of_tmpfs += [
            word for mount in container.mounts if mount.tmpfs for word in ",".join(mount.tmpfs.options).split(",")
        ]
        yield from self.of_values("tmpfs option", (word.partition("=")[0] for word in of_tmpfs))
        yield from self.of_values("security_opt", options.security_opt)
        yield from self.of_values("seccomp", [privileges.seccomp])
        yield from self.of_values("apparmor", [privileges.apparmor])
        yield from self.of_values("sysctls", container.sysctls)
        yield from self.of_values("ulimits", (limit.name for limit in container.ulimits))
        yield from self.of_values("log driver", [log.name])
        yield from self.of_values("log option", log.options)

    def _reach(self, spec: ServiceSpec) -> Iterator[str]:
        gateway = gateway_of(self._view)
        for route in _routes(spec):
            yield from self.of_fields(route)
            for host in route.hosts:
                if not any(covers(domain, host) for domain in self._team.domains):
                    yield self.no(f"the host name {host}, which is outside the team's domains", f"--domains '{host}'")
                elif gateway is not None and host in (gateway.spec.host, wildcard_of(gateway.spec.host)):
                    yield self.no(f"the host name {host}, because the gateway needs it")
        for port in (port for port in _ports(spec) if not _has_port(self._team, port)):
            yield self.no(f"the published port {port}: use a route or an automatic port", f"--ports {port}")

    def _networks(self, spec: ServiceSpec) -> Iterator[str]:
        sidecar, own = settings_of(spec).sidecar, stack_of(spec.name)
        needs_none = spec.task.networks or (sidecar is not None and NETWORK in sidecar.shares)
        for name in spec.task.node_networks or (() if needs_none else ("bridge",)):
            what = f"the nodes' network {name}: attach the service to one of the team, like {own}_default"
            yield from self.unless_allowed(f"network:{name}", what)
        for reference in spec.task.networks:
            name = ref = reference.network_id
            with suppress(NotFound, InvalidArgument):  # a deployment may still create it
                name = (self._view.network(ref) or lookup(self._view, Network, ref)).spec.name
            if is_own(self._team, name):
                continue
            if f"network:{name}" not in self._team.allow:
                exception = f"--allow network:{'NAME' if is_id(ref) else ref}"
                yield self.no(f"the network {ref}, which is not the team's", exception)
            elif reference.address:
                yield self.no(f"a fixed address in the shared network {ref}")

    def _mount(self, spec: ServiceSpec, mount: Mount) -> Iterator[str]:
        source, bind, volume = mount.source, mount.bind or BindOptions(), mount.volume or VolumeOptions()
        yield from self.of_values("propagation", [bind.propagation])
        yield from self.of_values("volume driver", [volume.driver])
        yield from self.of_volume(volume.labels)
        if mount.type is MountType.BIND:
            is_copy = mount.files and re.fullmatch(rf"/{re.escape(CLUSTER_REGISTRY)}/\w[\w.-]*", source)
            if "{{" in source:
                yield self.no(f"a template in the source of the bind mount at {mount.target}")
            elif not is_copy and not (source in HOST_FILES and mount.read_only and not bind.selinux):
                way = "use a volume, or `--project-paths copy` for a project's files"
                what = f"the bind mount of {source}: {'mount it read-only' if source in HOST_FILES else way}"
                yield from self.unless_allowed(f"bind:{source.rstrip('/') or '/'}", what)
        elif "{{" in source and not re.search("[_.]", _volume_name(spec, mount)):
            yield self.no(f"the volume {source}: write {stack_of(spec.name)}_ before the template")


def _targets(container: ContainerSpec, team: TeamSpec) -> Iterator[str]:
    """Yield the targets of all mounts, except the host's own /proc, /sys and /dev where an admin has allowed them."""
    for mount in container.mounts:
        is_hosts = f"bind:{mount.source}" in team.allow and is_system_path(mount.source) and not mount.files
        if not is_hosts or "{{" in mount.target:
            yield mount.target
    yield from (text.partition(":")[0] for text in (container.run_options or RunOptions()).tmpfs)
    yield from (join("/run/secrets", item.file.name) for item in container.secrets)
    yield from (item.file.name for item in container.configs)


def _is_path_label(key: str) -> bool:
    return key.startswith(f"{paths.PREFIX}/")


def _routes(spec: ServiceSpec) -> tuple[Route, ...]:
    """Return the routes, also those that get their ports only when the spec is stored."""
    return valid_routes(with_routes(spec.labels, (), [80]))


def _ports(spec: ServiceSpec) -> list[int]:
    return [port.published_port for port in (spec.endpoint.ports if spec.endpoint else ()) if port.published_port]


def _has_port(team: TeamSpec, port: int) -> bool:
    return any(port in port_range(text) for text in team.ports)


def _volume_name(spec: ServiceSpec, mount: Mount) -> str:
    """Return the beginning of the volume's name that all tasks share. A one-off job has its service's name."""
    name, stack = spec.labels.get(ONE_OFF, spec.name), spec.labels.get(OF_STACK if ONE_OFF in spec.labels else STACK)
    known = _OWN_NAME.sub(lambda found: name if found[1] == ".Service.Name" else stack or "{{", mount.source)
    return known.partition("{{")[0]


def _references(spec: ServiceSpec) -> Iterator[tuple[str, str]]:
    """Yield the kind and the name of each object that the spec names, except networks."""
    container, sidecar = spec.task.container, settings_of(spec).sidecar
    stacks = [labels.get(STACK) for labels in (spec.labels, container.labels)] + [spec.labels.get(OF_STACK)]
    for mount in (mount for mount in container.mounts if mount.type is MountType.VOLUME):
        stacks.append(mount.volume.labels.get(STACK) if mount.volume else None)
        yield from [("volume", _volume_name(spec, mount) or mount.source)] if mount.source else ()
    yield from (("stack", stack) for stack in stacks if stack)
    yield from (("secret", item.secret_name) for item in container.secrets)
    yield from (("config", item.config_name) for item in container.configs)
    for route in _routes(spec):
        yield from (("secret", name) for name in route.all_secrets)
    images = filter(is_cluster_image, (container.image, *(mount.files for mount in container.mounts)))
    yield from (("image", split_reference(image)[0]) for image in images)
    yield from (("service", item.service) for item in spec.depends_on)
    yield from [("service", sidecar.main)] if sidecar else ()
    yield from [("service", spec.labels[ONE_OFF])] if ONE_OFF in spec.labels else ()
