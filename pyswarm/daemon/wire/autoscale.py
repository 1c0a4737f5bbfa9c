"""The range, the last step and the load of an autoscaled service, in JSON. Docker's API lacks them."""

from core.model import AutoscaleStep
from core.model.autoscale import AutoscaleStatus
from core.settings.autoscale import Autoscale, describe_load
from pyswarm.daemon.wire.json_types import Json, omit_none, omit_zero, show_time


def show_autoscale(settings: Autoscale, step: AutoscaleStep | None) -> Json:
    """Return the field `Autoscale` of a service. The targets are in its labels."""
    return {
        "Minimum": settings.minimum,
        "Maximum": settings.maximum,
        "DownAfter": settings.down_after,
        **omit_none(LastStep=step and _show_step(step)),
    }


def _show_step(step: AutoscaleStep) -> Json:
    return {"Time": show_time(step.at), "From": step.before, "To": step.after, "Reason": step.reason}


def show_status(status: AutoscaleStatus) -> Json:
    loads = [
        {"Metric": load.metric, "Value": load.value, "Target": load.target, "Text": describe_load(load)}
        for load in status.loads
    ]
    return {
        "ServiceID": status.service_id,
        "Loads": loads,
        **omit_zero(Hold=status.hold, ShrinksAt=status.shrinks_at and show_time(status.shrinks_at)),
    }
