"""The fields that the discovery socket shows. A field that is not listed here is left out.

Commands, arguments, environment values, health checks, options of mounts and drivers, and error messages can all
contain passwords.
"""

from collections.abc import Mapping

type Shown = Mapping[str, Shown | None]
"""Maps the name of a field to the shown fields of its value, or to None for the whole value."""


def _fields(whole: str, **parts: Shown) -> Shown:
    return {**dict.fromkeys(whole.split()), **parts}


_META = "ID Version CreatedAt UpdatedAt"
_TASK_SPEC = _fields(
    "Resources Placement Runtime",
    ContainerSpec=_fields("Image Labels Hostname"),
    Networks=_fields("Target Aliases"),
)
SERVICE = _fields(
    f"{_META} Endpoint JobStatus",
    Spec=_fields("Name Labels Mode EndpointSpec", TaskTemplate=_TASK_SPEC, Networks=_fields("Target Aliases")),
    UpdateStatus=_fields("State StartedAt CompletedAt"),
)
TASK = _fields(
    f"{_META} Labels ServiceID Slot NodeID DesiredState JobIteration",
    Spec=_TASK_SPEC,
    Status=_fields("Timestamp State ContainerStatus PortStatus"),
    NetworksAttachments=_fields(
        "Addresses",
        Network=_fields(
            f"{_META} IPAMOptions",
            Spec=_fields("Name Labels IPv6Enabled Internal Attachable Ingress Scope"),
            DriverState=_fields("Name"),
        ),
    ),
)
NETWORK = _fields("Name Id Created Scope Driver EnableIPv4 EnableIPv6 IPAM Internal Attachable Ingress Labels")
NODE = _fields(
    f"{_META} Spec ManagerStatus",
    Description=_fields("Hostname Platform Resources Engine"),
    Status=_fields("State Addr"),
)


def only(shown: Shown | None, value: object) -> object:
    """Return the `shown` fields of a JSON object, or of each object in a list."""
    if isinstance(value, list):
        return [only(shown, item) for item in value]
    if shown is None or not isinstance(value, dict):
        return value
    return {name: only(shown[name], item) for name, item in value.items() if name in shown}
