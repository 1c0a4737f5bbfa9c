"""The range, the last step and the load of an autoscaled service, in JSON. Docker's API lacks them."""

from core.model import AutoscaleStep
from core.model.autoscale import AutoscaleStatus
from core.settings.autoscale import Autoscale, describe_load
from pyswarm.common import api
from pyswarm.common.json_objects import omit_none, omit_zero
from pyswarm.daemon.wire.json_types import optional_time, show_time


def show_autoscale(settings: Autoscale, step: AutoscaleStep | None) -> api.Autoscale:
    """Return the field `Autoscale` of a service. The targets are in its labels."""
    return {
        "Minimum": settings.minimum,
        "Maximum": settings.maximum,
        "DownAfter": settings.down_after,
        **omit_none(LastStep=_show_step(step) if step else None),
    }


def _show_step(step: AutoscaleStep) -> api.AutoscaleStep:
    return {"Time": show_time(step.at), "From": step.before, "To": step.after, "Reason": step.reason}


def show_status(status: AutoscaleStatus) -> api.AutoscaleStatus:
    loads: list[api.Load] = [
        {"Metric": load.metric, "Value": load.value, "Target": load.target, "Text": describe_load(load)}
        for load in status.loads
    ]
    return {
        "ServiceID": status.service_id,
        "Loads": loads,
        **omit_zero(Hold=status.hold, ShrinksAt=optional_time(status.shrinks_at)),
    }
