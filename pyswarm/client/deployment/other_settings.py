"""Finds the signs that a deployment has the wrong settings, such as those of a laptop instead of production's."""

from collections.abc import Iterator
from ipaddress import ip_address

from core.known_software import STORES
from core.words import shortened
from pyswarm.client.texts.releases import input_texts
from pyswarm.common import api


def other_inputs(release: api.Release, inputs: api.ReleaseInputs) -> Iterator[str]:
    """Yield a warning for each kind of input that differs from the release's."""
    before, after = input_texts(release["Inputs"]), input_texts(inputs)
    for kind in before:
        if before[kind] != after[kind]:
            difference = f"{after[kind]} instead of {before[kind]}"
            yield f"this deployment has other {kind} than release {release['Number']}: {difference}"


def suspicious_changes(current: api.ServiceSpec | None, desired: api.ServiceSpec) -> Iterator[str]:
    """Yield a warning for each port of a database that becomes public, and for variables that become empty."""
    name = desired["Name"]
    opened = _public_ports(desired) - (_public_ports(current) if current else set())
    for software in STORES:
        for port in sorted(opened.intersection(software.ports)):
            yield (
                f"this deployment publishes port {port} of {name}, the usual port of {software.name}. The stack's "
                "services reach it without `ports`, and you with `pyswarm port-forward`"
            )
    before = _variables(current) if current else {}
    if emptied := sorted(key for key, value in _variables(desired).items() if before.get(key) and not value):
        yield f"this deployment empties {shortened(', '.join(emptied), 200)} in {name}"


def _public_ports(spec: api.ServiceSpec) -> set[int]:
    """Return the container's ports that other machines can reach."""
    ports = (spec.get("EndpointSpec") or {}).get("Ports") or ()
    return {port["TargetPort"] for port in ports if not (port.get("HostIP") and ip_address(port["HostIP"]).is_loopback)}


def _variables(spec: api.ServiceSpec) -> dict[str, str]:
    parts = (text.partition("=") for text in spec["TaskTemplate"]["ContainerSpec"].get("Env") or ())
    return {name: value for name, _, value in parts}
