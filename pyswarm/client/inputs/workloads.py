"""The settings of cron jobs, autoscaling and sidecars, under the names that flags and compose files give them."""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from core.settings import autoscale, cron, sidecars
from core.settings.label_families import InvalidLabel


class Family(NamedTuple):
    """The labels of one feature."""

    name: str
    """The name of the first setting's flag, and of the compose key after its `x-`."""
    prefix: str
    labels: Mapping[str, str]
    """The label of each setting. The first setting is required."""
    read: Callable[[Mapping[str, str]], object]
    """Raises InvalidLabel."""

    @property
    def key(self) -> str:
        return f"x-{self.name}"

    @property
    def first(self) -> str:
        return next(iter(self.labels))

    def labels_in(self, labels: Mapping[str, str]) -> dict[str, str]:
        """Return those of `labels` that belong to this family, including unknown ones."""
        return {label: text for label, text in labels.items() if label.lower().startswith(self.prefix)}


CRON = Family(
    "cron",
    cron.CRON,
    {
        "schedule": cron.CRON,
        "timezone": cron.TIMEZONE,
        "overlap": cron.OVERLAP,
        "deadline": cron.DEADLINE,
        "timeout": cron.TIMEOUT,
        "paused": cron.PAUSED,
    },
    cron.cron_of,
)
AUTOSCALE = Family(
    "autoscale",
    autoscale.LABEL,
    {
        "replicas": autoscale.LABEL,
        **{metric.value: metric.label for metric in autoscale.Metric},
        "down_after": autoscale.DOWN_AFTER,
    },
    autoscale.autoscale_of,
)
SIDECAR = Family(
    "sidecar-of", sidecars.PREFIX, {"service": sidecars.SIDECAR_OF, "shares": sidecars.SHARES}, sidecars.sidecar_of
)
FAMILIES = (CRON, AUTOSCALE, SIDECAR)


def with_advice(error: InvalidLabel, advice: str) -> str:
    """Return the error's problem. If a setting is missing, `advice` replaces the advice to add a label."""
    return f"{error.lack}: {advice}" if error.lack else error.problem
