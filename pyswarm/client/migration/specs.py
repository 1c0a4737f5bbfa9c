"""The changes that a handover makes to a service's spec."""

from core.settings import port_handover
from pyswarm.client.migration.copies import with_assigned_ports
from pyswarm.client.migration.handover import ports_of
from pyswarm.client.migration.pins import Pins, pinned, pins_of, unpinned
from pyswarm.client.stopping import is_stopped, origin_of, resumed, stopped
from pyswarm.common import api


def has_ingress_ports(spec: api.ServiceSpec) -> bool:
    return any(port.get("PublishMode", "ingress") == "ingress" for port in ports_of(spec))


def to_stop(service: api.Service, replicas: int | None, pins: Pins | None, origin: str) -> api.ServiceSpec:
    """Return the stopped spec that resumes with these replicas and pins. None keeps the present ones.

    `origin` is for `stopping.stopped`. A service that is stopped already keeps its own.
    """
    origin = origin_of(service["Spec"]) if is_stopped(service["Spec"]) else origin
    spec = _labelled(resumed(with_assigned_ports(service)), None)
    if replicas is not None:
        spec["Mode"]["Replicated"]["Replicas"] = replicas
    return stopped(spec if pins is None else pinned(spec, pins), origin)


def to_start(service: api.Service, ports: str | None) -> api.ServiceSpec:
    """Return the resumed spec. `ports` is the value of the label in `core.settings.port_handover`, or None for Swarm.

    Swarm's service keeps the label of its pins in any case, for `handover.has_returned`.
    """
    spec = resumed(service["Spec"])
    if ports is None:
        return spec
    return _labelled(spec if pins_of(spec).constraints else unpinned(spec), ports)


def with_ports_label(service: api.Service, value: str | None) -> api.ServiceSpec | None:
    """Return the spec with this value of the label `port_handover.LABEL`; None if it has this value already."""
    spec = _labelled(service["Spec"], value)
    return spec if spec["Labels"] != (service["Spec"].get("Labels") or {}) else None


def _labelled(spec: api.ServiceSpec, ports: str | None) -> api.ServiceSpec:
    labels = {key: value for key, value in (spec.get("Labels") or {}).items() if key != port_handover.LABEL}
    return {**spec, "Labels": labels | ({port_handover.LABEL: ports} if ports and has_ingress_ports(spec) else {})}
