"""Gives the settings in the labels of a stored spec. Each family is parsed once, at its first use."""

from collections.abc import Mapping
from dataclasses import replace
from functools import cached_property

from core.model import ServiceSpec, TaskSpec
from core.model.routes import Route
from core.settings import outliers, quorum, smoke_tests, updates, zones
from core.settings.autoscale import Autoscale, kept_replicas, valid_autoscale
from core.settings.canary import Canary, valid_canary
from core.settings.cron import Cron, valid_cron
from core.settings.ready import START_PERIOD, Settings, valid_settings
from core.settings.routes import valid_routes
from core.settings.sidecars import Sidecar, valid_sidecar


class ServiceSettings:
    """Wrong labels count as absent, because a stored service can have labels that were never checked."""

    def __init__(self, labels: Mapping[str, str], has_replicas: bool) -> None:
        self._labels, self._has_replicas = labels, has_replicas
        self._cron: Cron | None = None

    @cached_property
    def autoscale(self) -> Autoscale | None:
        """Set if the autoscaler owns the number of replicas in a service's spec."""
        return valid_autoscale(self._labels) if self._has_replicas else None

    @cached_property
    def avoids_outliers(self) -> bool:
        return (outliers.FAMILY.valid(self._labels) or outliers.OutlierSettings()).are_avoided

    @cached_property
    def canary(self) -> Canary | None:
        return valid_canary(self._labels)

    @property
    def cron(self) -> Cron | None:
        """A failure is not cached, because an update of the machine can add a missing time zone."""
        self._cron = self._cron or valid_cron(self._labels)
        return self._cron

    @property
    def has_safe_defaults(self) -> bool:
        """Whether the policy `safe` has deployed the service. Jobs and one-shot services get no defaults."""
        return START_PERIOD in self._labels

    @cached_property
    def prefers_zone(self) -> bool:
        return (zones.FAMILY.valid(self._labels) or zones.ZoneSettings()).is_preferred

    @cached_property
    def quorum(self) -> int:
        """The number of tasks that must stay healthy; 0 without the label."""
        found = quorum.FAMILY.valid(self._labels)
        return found.size if found else 0

    @cached_property
    def ready(self) -> Settings:
        return valid_settings(self._labels)

    @cached_property
    def routes(self) -> tuple[Route, ...]:
        return valid_routes(self._labels)

    @cached_property
    def sidecar(self) -> Sidecar | None:
        return valid_sidecar(self._labels)

    @cached_property
    def smoke_test(self) -> smoke_tests.SmokeTest | None:
        found = smoke_tests.FAMILY.valid(self._labels)
        return found if found and found.enabled else None

    @cached_property
    def updates(self) -> updates.Updates:
        return updates.FAMILY.valid(self._labels) or updates.Updates()


_NONE = ServiceSettings({}, has_replicas=False)
"""Specs without settings share it, which saves time and memory."""


def settings_of(spec: ServiceSpec | TaskSpec) -> ServiceSettings:
    """Return the settings of a service, or of a task's service. The spec keeps them for the next call."""
    try:
        settings: ServiceSettings = spec.parsed_labels
    except AttributeError:
        labels = spec.service_labels if isinstance(spec, TaskSpec) else spec.labels
        settings = _NONE
        if any(label.startswith("pyswarm.") for label in labels):
            settings = ServiceSettings(labels, isinstance(spec, ServiceSpec) and spec.mode.has_replicas)
        object.__setattr__(spec, "parsed_labels", settings)
    return settings


def with_kept_replicas(spec: ServiceSpec, current: ServiceSpec | None) -> ServiceSpec:
    """Return the spec to store when `spec` replaces `current`, which is None for a new service."""
    if (settings := settings_of(spec).autoscale) is None:
        return spec
    return replace(spec, replicas=kept_replicas(settings, spec.replicas, current.replicas if current else 0))
