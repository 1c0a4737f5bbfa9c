"""Says what the autoscaler measures, and why it does not change a service's number of replicas."""

from collections.abc import Iterator, Sequence

from core.model import Service, ServiceMode
from core.model.autoscale import AutoscaleStatus
from core.settings.autoscale import DOWN_AFTER, FAMILY, LABEL, READY_AFTER, Autoscale, Hold, Metric, describe_load
from core.settings.label_families import InvalidLabel
from core.settings.routes import ROUTER_NAME
from core.units import format_duration
from manager.finding import Code, Finding, Remedy, Severity, whole_seconds
from manager.rules.tasks import replicas_of
from manager.workloads.autoscaler.decision import idle_loads

_NEED_ATTENTION = (Hold.MAXIMUM, Hold.UNPLACED)


def of_autoscaler(service: Service, statuses: Sequence[AutoscaleStatus], now: int) -> Iterator[Finding]:
    """Yield one finding if the service has the label `pyswarm.autoscale`. `statuses` are the leader's decisions."""
    spec = service.spec
    if LABEL not in spec.labels:
        return
    try:
        settings = FAMILY.read(spec.labels)
    except InvalidLabel as error:  # a stored label can be unchecked
        yield Finding(Code.AUTOSCALE, Severity.WARNING, f"{spec.name} is not autoscaled: {error.message}")
        return
    if settings is None or spec.mode is not ServiceMode.REPLICATED:
        message = f"{spec.name} is not autoscaled, because it is not a replicated service"
        yield Finding(Code.AUTOSCALE, Severity.WARNING, message, f"remove the label {LABEL}")
        return
    if service.is_stopped:
        return
    if not replicas_of(service):
        yield Finding(Code.AUTOSCALE, Severity.NOTE, f"{spec.name} is not autoscaled while it has 0 replicas")
        return
    if service.wait_reason:
        yield Finding(Code.AUTOSCALE, Severity.NOTE, f"{spec.name} is not autoscaled until its tasks can start")
        return
    if lacking := [Metric(load.metric).label for load in idle_loads(settings, spec) if not load.target]:
        message = f"the percentage in {lacking[0]} refers to a reservation, and {spec.name} has none"
        yield Finding(Code.AUTOSCALE, Severity.WARNING, message, "add the reservation, or give an absolute target")
        return
    # A decision can be 15 s old, and so from before the service was started again.
    known = (status for status in statuses if status.service_id == service.id and status.hold != Hold.STOPPED)
    status = next(known, AutoscaleStatus(service.id, hold=Hold.UNREADY))
    reason, (remedy, command) = _explanation(service, settings, status, now)
    parts = (
        f"{spec.name} is autoscaled to {replicas_of(service)} of {settings.minimum}-{settings.maximum} replicas",
        *map(describe_load, status.loads),
        reason,
    )
    # Samples are also missing for a moment after each election, which needs no attention.
    severity = Severity.WARNING if status.hold in _NEED_ATTENTION else Severity.NOTE
    yield Finding(Code.AUTOSCALE, severity, "; ".join(filter(None, parts)), remedy, command=command)


def _explanation(service: Service, settings: Autoscale, status: AutoscaleStatus, now: int) -> tuple[str, Remedy]:
    """Return why the number of replicas stays, and what the user can do."""
    match status.hold:
        case Hold.MAXIMUM:
            return "it cannot grow, because it is at its maximum", Remedy(f"raise the maximum in the label {LABEL}")
        case Hold.UNPLACED:
            return "it does not grow while tasks wait for a node", Remedy("add a node, or make room on one")
        case Hold.UNREADY:
            return f"it waits for tasks that have not been healthy for {format_duration(READY_AFTER)} yet", Remedy("")
        case Hold.UPDATING:
            return "it does not shrink until its update has ended", Remedy("")
        case Hold.DOWN_AFTER:
            wait, length = whole_seconds(status.shrinks_at - now), format_duration(settings.down_after)
            return f"it shrinks in about {wait} if the load stays low ({DOWN_AFTER} is {length})", Remedy("")
        case Hold.NO_SAMPLES if Metric.REQUESTS in settings.targets.keys() - {load.metric for load in status.loads}:
            remedy = Remedy("if this lasts", f"pyswarm service explain {ROUTER_NAME}")
            return "it waits for the routers' counts of requests", remedy
        case Hold.NO_SAMPLES:
            remedy = Remedy("if this lasts, see which nodes do not report", f"pyswarm stats {service.spec.name}")
            return "it waits for samples of its tasks' usage", remedy
    return "", Remedy("")
