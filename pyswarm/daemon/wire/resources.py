"""Resources: limits and reservations of tasks, and the capacity of nodes."""

from core.errors import InvalidArgument
from core.model import GenericResource, ResourceRequirements, Resources
from pyswarm.common import api
from pyswarm.common.json_objects import omit_none, omit_zero
from pyswarm.daemon.wire.fields import Fields


def read_requirements(fields: Fields | None) -> ResourceRequirements | None:
    if fields is None:
        return None
    return ResourceRequirements(
        limits=_read_limits(fields.child("Limits")),
        reservations=_read_reservations(fields.child("Reservations")),
        swap_bytes=fields.maybe_integer("SwapBytes", low=-1),
        memory_swappiness=fields.maybe_integer("MemorySwappiness", low=-1, high=100),
    )


def show_requirements(requirements: ResourceRequirements) -> api.Requirements:
    limits, reservations = requirements.limits, requirements.reservations
    return omit_none(
        Limits=show_resources(limits) if limits else None,
        Reservations=show_resources(reservations) if reservations else None,
        SwapBytes=requirements.swap_bytes,
        MemorySwappiness=requirements.memory_swappiness,
    )


def show_resources(resources: Resources) -> api.Resources:
    return omit_zero(
        NanoCPUs=resources.nano_cpus,
        MemoryBytes=resources.memory_bytes,
        Pids=resources.pids,
        GenericResources=show_generic(resources.generic),
    )


def show_generic(resources: tuple[GenericResource, ...]) -> list[api.GenericResource]:
    return [
        {"NamedResourceSpec": omit_zero(Kind=resource.kind, Value=resource.id)}
        if resource.id
        else {"DiscreteResourceSpec": omit_zero(Kind=resource.kind, Value=resource.value)}
        for resource in resources
    ]


def _read_limits(fields: Fields | None) -> Resources | None:
    if fields is None:
        return None
    pids = max(0, fields.integer("Pids", low=-1))  # in Docker, -1 is unlimited too
    return Resources(nano_cpus=fields.integer("NanoCPUs"), memory_bytes=fields.integer("MemoryBytes"), pids=pids)


def _read_reservations(fields: Fields | None) -> Resources | None:
    if fields is None:
        return None
    return Resources(
        nano_cpus=fields.integer("NanoCPUs"),
        memory_bytes=fields.integer("MemoryBytes"),
        generic=tuple(_read_generic(resource) for resource in fields.children("GenericResources")),
    )


def _read_generic(fields: Fields) -> GenericResource:
    named, discrete = fields.child("NamedResourceSpec"), fields.child("DiscreteResourceSpec")
    if (named is None) == (discrete is None):
        raise InvalidArgument(f"{fields.name('DiscreteResourceSpec')} or NamedResourceSpec must be set, but not both")
    if discrete is not None:
        return GenericResource(kind=discrete.text("Kind"), value=discrete.integer("Value"))
    assert named is not None
    resource = GenericResource(kind=named.text("Kind"), id=named.text("Value"))
    if not resource.id:
        raise InvalidArgument(f"{named.name('Value')} must be the id of the resource")
    return resource
