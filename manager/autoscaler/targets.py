"""The targets of an autoscaled service, as loads."""

from core.autoscale import Autoscale, Metric
from core.clock import SECOND
from core.model import Resources, ServiceSpec
from core.model.autoscale import Load


def idle_loads(settings: Autoscale, spec: ServiceSpec) -> list[Load]:
    """Return a load of 0 for each target. A percentage of a missing reservation gives a target of 0."""
    reserved = (spec.task.resources.reservations if spec.task.resources else None) or Resources()
    whole = {Metric.CPU: reserved.nano_cpus / SECOND, Metric.MEMORY: float(reserved.memory_bytes)}
    return [
        Load(metric.value, 0.0, whole[metric] * value / 100, whole[metric])
        if is_percentage
        else Load(metric.value, 0.0, value)
        for metric, (value, is_percentage) in settings.targets.items()
    ]
