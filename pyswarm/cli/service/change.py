"""Apply the flags of `service update` to a service's spec (the API's JSON), without I/O."""

from collections.abc import Iterator, Sequence
from copy import deepcopy
from typing import NamedTuple

import click

from core.host_addresses import PortHolders
from pyswarm.cli.parsing.commands import FlagValue
from pyswarm.cli.service.flags import apply_shared
from pyswarm.cli.service.lists import by_key, change_lists, changed_mapping
from pyswarm.cli.service.mode import change_mode
from pyswarm.cli.service.routes import change_routes
from pyswarm.cli.service.secrets_configs import remove_references
from pyswarm.client.formatting import tagged_image_name
from pyswarm.common import api
from pyswarm.common.json_objects import content_of

_REMOVAL = "_rm"
"""The parameter name of each -rm flag ends with this text."""


def change_spec(spec: api.ServiceSpec, given: dict[str, FlagValue]) -> None:
    """Apply the flags of `service update` to `spec`.

    The flags --network-add, --network-rm, --secret-add and --config-add are ignored here, because they need ids from
    the API. Raises click.ClickException.
    """
    template = spec["TaskTemplate"]
    container = template["ContainerSpec"]
    if given["image"] is not None:
        container["Image"] = tagged_image_name(given["image"])
    if given["arguments"] is not None:
        container["Args"] = given["arguments"]
    env = _edits(given, "env")
    if env.are_given:
        container["Env"] = by_key(container.get("Env") or [], env.add, env.remove, env_key)
    _change_labels(spec, _edits(given, "label"))
    _change_labels(container, _edits(given, "container_label"))
    _change_constraints(template, _edits(given, "constraint"))
    _change_mounts(container, _edits(given, "mount"))
    added_ports = [port for ports in given["publish_add"] for port in ports]
    _change_ports(spec, added_ports, given["publish_rm"])
    change_routes(spec, given["route_add"], given["route_rm"])
    remove_references(container, given)
    if given["force"]:
        template["ForceUpdate"] = template.get("ForceUpdate", 0) + 1
    change_lists(template, given)
    change_mode(spec["Mode"], given)
    apply_shared(spec, given)


def env_key(variable: str) -> str:
    """Return the name of the variable in `KEY=VALUE` or `KEY`."""
    return variable.partition("=")[0]


class _Edits(NamedTuple):
    """The values of the flags --NAME-add and --NAME-rm."""

    add: Sequence[FlagValue]
    remove: Sequence[str]

    @property
    def are_given(self) -> bool:
        return bool(self.add or self.remove)


def _edits(given: dict[str, FlagValue], name: str) -> _Edits:
    return _Edits(given[f"{name}_add"], given[name + _REMOVAL])


def _change_labels(spec: api.ServiceSpec | api.ContainerSpec, edits: _Edits) -> None:
    if edits.are_given:
        spec["Labels"] = changed_mapping(spec.get("Labels"), edits.add, edits.remove)


def _change_constraints(template: api.TaskSpec, edits: _Edits) -> None:
    if edits.are_given:
        placement = template.setdefault("Placement", {})
        old = placement.get("Constraints") or []
        placement["Constraints"] = sorted(by_key(old, edits.add, edits.remove, str))


def _change_mounts(container: api.ContainerSpec, edits: _Edits) -> None:
    _check_targets(edits.add)
    if edits.are_given:
        old = container.get("Mounts") or []
        container["Mounts"] = by_key(old, edits.add, edits.remove, lambda mount: mount["Target"])


def _check_targets(mounts: Sequence[api.Mount]) -> None:
    """Raise ClickException if two added mounts have the same target, because one mount would replace the other."""
    targets = [mount["Target"] for mount in mounts]
    for target in targets:
        if targets.count(target) > 1:
            raise click.ClickException(f"duplicate mount target: {target}")


def _change_ports(spec: api.ServiceSpec, add: Sequence[api.Port], remove: Sequence[Sequence[api.Port]]) -> None:
    """Remove ports by target, protocol, mode and, if it is given, host address. Then add ports.

    An added port replaces the same port on overlapping addresses, so `127.0.0.1:80:80` replaces `80:80`.
    """
    if not (add or remove):
        return
    endpoint = spec.setdefault("EndpointSpec", {})
    removed = {(*_port_key(port), port.get("HostIP", "")) for ports in remove for port in ports}
    added = PortHolders[None]()
    for port in add:
        added.add(_binding(port), None)
    kept = [
        port
        for port in endpoint.get("Ports") or []
        if removed.isdisjoint((*_port_key(port), address) for address in ("", port.get("HostIP", "")))
        and added.is_free(_binding(port))
    ]
    ports = {_binding(port): port for port in (*kept, *add)}
    endpoint["Ports"] = [ports[key] for key in sorted(ports, key=lambda key: (key[1], key))]


def _binding(port: api.Port) -> tuple[tuple[int, str, str], int, str]:
    return _port_key(port), port.get("PublishedPort", 0), port.get("HostIP", "")


def _port_key(port: api.Port) -> tuple[int, str, str]:
    return port["TargetPort"], port.get("Protocol", "tcp"), port.get("PublishMode", "ingress")


def unmatched_removals(spec: api.ServiceSpec, given: dict[str, FlagValue]) -> Iterator[str]:
    """Yield a warning for each value of an -rm flag that matches nothing in the service's present `spec`."""
    unset = {flag: () if isinstance(value, tuple) else None for flag, value in given.items()}
    before = content_of(spec)
    for flag, values in given.items():
        for value in values if flag.endswith(_REMOVAL) else ():
            changed = deepcopy(spec)
            change_spec(changed, {**unset, flag: (value,)})
            if content_of(changed) == before:
                yield removed_nothing(f"--{flag.replace('_', '-')}", _shown(value))


def removed_nothing(flag: str, value: str) -> str:
    """Return the warning for a value of an -rm flag that matches nothing."""
    return f"{flag} {value} removed nothing: the service does not have it"


def _shown(value: str | list[api.Port]) -> str:
    """Return the value of an -rm flag as text.

    The text of a port includes the mode, so that users see why `--publish-rm 80` does not remove a port in host mode.
    """
    if isinstance(value, str):
        return value
    fields = {"target": "TargetPort", "protocol": "Protocol", "mode": "PublishMode", "host_ip": "HostIP"}
    return " ".join(
        ",".join(f"{name}={port.get(field)}" for name, field in fields.items() if field in port) for port in value
    )
