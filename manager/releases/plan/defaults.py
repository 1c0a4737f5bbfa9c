"""Chooses the order of updates for the services whose files leave it open, and writes it into their specs.

The specs keep it for changes that no release plans, such as `service update`. It is outside the task's spec, so a
change replaces no task. The values must stay those that version 0.6.0 has stored, or an unchanged file makes a release.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from core.model import ServiceSpec, UpdateConfig, UpdateOrder, WantedService
from core.model.releases import StatedUpdate
from core.settings import updates
from core.settings.service import settings_of
from manager.releases.plan.changes import main_name
from manager.rules.releases import count_of
from manager.rules.update_order import exclusive_needs

_DRAIN_TIMEOUT = "30s"


def with_default_orders(wanted: Sequence[WantedService], staying: Iterable[ServiceSpec]) -> list[ServiceSpec]:
    """Return the wanted specs with their orders and labels. `staying` are present specs that the release may keep."""
    stack = {spec.name: spec for spec in (*staying, *(item.spec for item in wanted))}
    exclusive = {main_name(spec) for spec in stack.values() if any(exclusive_needs(spec))}
    return [
        _with_order(item.spec, item.stated, item.spec.name in exclusive) if item.stated else item.spec
        for item in wanted
    ]


def _with_order(spec: ServiceSpec, stated: StatedUpdate, is_exclusive: bool) -> ServiceSpec:
    ports = settings_of(spec).ready.ports
    update = spec.update or UpdateConfig()
    may_overlap = update.order is UpdateOrder.START_FIRST if stated.has_order else not is_exclusive
    if not may_overlap:
        return spec
    if ports or stated.has_order:
        spec = replace(spec, update=_starting_first(update))
        if not stated.has_rollback_order:
            spec = replace(spec, rollback=_starting_first(spec.rollback or UpdateConfig()))
    # Without a named port, only its running tasks can show that it is a server.
    if ports or (ports is not None and stated.has_dependents):
        spec = replace(spec, labels=frozendict({**_labels_of_server(spec, stated), **spec.labels}))
    return spec


def _starting_first(config: UpdateConfig) -> UpdateConfig:
    return replace(config, order=UpdateOrder.START_FIRST)


def _labels_of_server(spec: ServiceSpec, stated: StatedUpdate) -> Mapping[str, str]:
    labels = {updates.DRAIN_TIMEOUT: _DRAIN_TIMEOUT}
    if not (stated.has_pace and _starts_in_batches(spec)):
        labels[updates.SWITCH] = "true"
    return labels


def _starts_in_batches(spec: ServiceSpec) -> bool:
    """Return whether the parallelism keeps some replicas from starting with the others."""
    parallelism = (spec.update or UpdateConfig()).parallelism
    return parallelism > 0 and (parallelism < count_of(spec) or settings_of(spec).autoscale is not None)
