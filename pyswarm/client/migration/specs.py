"""The changes that a handover makes to a service's spec."""

from core.settings import port_handover
from pyswarm.client.migration.copies import with_assigned_ports
from pyswarm.client.migration.handover import ports_of
from pyswarm.client.migration.pins import Pins, pinned, pins_of, unpinned
from pyswarm.client.migration.state import Json
from pyswarm.client.stopping import is_stopped, origin_of, resumed, stopped


def has_ingress_ports(spec: Json) -> bool:
    return any(port.get("PublishMode", "ingress") == "ingress" for port in ports_of(spec))


def to_stop(service: Json, replicas: int | None, pins: Pins | None, origin: str) -> Json:
    """Return the stopped spec that resumes with these replicas and pins. None keeps the present ones.

    `origin` is for `stopping.stopped`. A service that is stopped already keeps its own.
    """
    origin = origin_of(service["Spec"]) if is_stopped(service["Spec"]) else origin
    spec = _labelled(resumed(with_assigned_ports(service)), None)
    if replicas is not None:
        spec["Mode"]["Replicated"]["Replicas"] = replicas
    return stopped(spec if pins is None else pinned(spec, pins), origin)


def to_start(service: Json, ports: str | None) -> Json:
    """Return the resumed spec. `ports` is the value of the label in `core.settings.port_handover`, or None for Swarm.

    Swarm's service keeps the label of its pins in any case, for `handover.has_returned`.
    """
    spec = resumed(service["Spec"])
    if ports is None:
        return spec
    return _labelled(spec if pins_of(spec).constraints else unpinned(spec), ports)


def with_ports_label(service: Json, value: str | None) -> Json | None:
    """Return the spec with this value of the label `port_handover.LABEL`; None if it has this value already."""
    spec = _labelled(service["Spec"], value)
    return spec if spec["Labels"] != (service["Spec"].get("Labels") or {}) else None


def _labelled(spec: Json, ports: str | None) -> Json:
    labels = {key: value for key, value in (spec.get("Labels") or {}).items() if key != port_handover.LABEL}
    return {**spec, "Labels": labels | ({port_handover.LABEL: ports} if ports and has_ingress_ports(spec) else {})}
