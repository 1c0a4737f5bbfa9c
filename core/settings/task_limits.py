"""Tells whether a task's spec limits its use of a resource."""

from core.model import ResourceRequirements, Resources, RunOptions, Shortage, TaskSpec


def has_limit(spec: TaskSpec, resource: str) -> bool:
    """Return whether the spec limits `resource`, which is that of an `Overload`."""
    limits = (spec.resources or ResourceRequirements()).limits or Resources()
    if resource == Shortage.MEMORY:
        return limits.memory_bytes > 0
    if resource == Shortage.PIDS:
        return limits.pids > 0
    options = spec.container.run_options or RunOptions()
    return limits.nano_cpus > 0 or options.cpu_quota > 0 or bool(options.cpuset)
