"""What the autoscaler has done, and what it measures. Times are nanoseconds since the epoch."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class AutoscaleStep:
    """A change of a service's number of replicas by the autoscaler."""

    at: int = 0
    before: int = 0
    after: int = 0
    reason: str = ""
    """The load that caused the step, such as `CPU 112 %, target 70 %`."""


@dataclass(frozen=True, slots=True)
class Load:
    """The average load of a service's ready tasks, in CPUs, bytes or requests per second for each task."""

    metric: str = ""
    """`cpu`, `memory` or `requests`."""
    value: float = 0.0
    target: float = 0.0
    reservation: float = 0.0
    """Set if the user gave the target as a percentage of it."""


@dataclass(frozen=True, slots=True)
class AutoscaleStatus:
    """The autoscaler's latest decision about a service. The leader keeps it in memory, and it is never stored."""

    service_id: str = ""
    loads: tuple[Load, ...] = ()
    """Only the metrics that have samples."""
    hold: str = ""
    """Why the number of replicas does not follow the load: a value of `core.settings.autoscale.Hold`, or empty."""
    shrinks_at: int = 0
    """With the hold `down-after`: when the service shrinks if the load stays as it is."""
