"""Reads from the API's specs which services are cron jobs, autoscaled or sidecars. This module does no I/O."""

from collections.abc import Iterable, Mapping

from core.settings.autoscale import kept_replicas, valid_autoscale
from core.settings.cron import CRON
from core.settings.sidecars import valid_sidecar
from pyswarm.client.stopping import is_job
from pyswarm.common import api


def is_cron_job(spec: api.ServiceSpec) -> bool:
    return CRON in (spec.get("Labels") or {}) and is_job(spec)


def awaited_to_complete(specs: Iterable[api.ServiceSpec]) -> set[str]:
    """Return the names of the services whose successful end one of `specs` awaits, such as migrations."""
    awaited = (item for spec in specs for item in spec.get("DependsOn") or ())
    return {item["Service"] for item in awaited if item["Condition"] == "service_completed_successfully"}


def main_of(spec: api.ServiceSpec) -> str:
    """Return the name of a sidecar's main service; an empty string for other services."""
    sidecar = valid_sidecar(spec.get("Labels") or {})
    return sidecar.main if sidecar else ""


def group_of(spec: api.ServiceSpec, specs: Mapping[str, api.ServiceSpec]) -> list[str]:
    """Return the name of the main service, then the names of its sidecars in `specs`. `spec` is any of them."""
    main = main_of(spec) or spec["Name"]
    return [main, *sorted(name for name, other in specs.items() if main_of(other) == main)]


def with_kept_count(spec: api.ServiceSpec, current: api.ServiceSpec | None) -> api.ServiceSpec:
    """Return `spec` with the number of replicas that the managers store if it replaces the spec `current`.

    For a sidecar, the API shows the numbers of its main service, and ignores those of a request.
    """
    if current is not None and main_of(spec) and spec["Mode"].keys() == current["Mode"].keys():
        return {**spec, "Mode": current["Mode"]}
    settings = valid_autoscale(spec.get("Labels") or {})
    if settings is None or current is None or "Replicated" not in spec["Mode"].keys() & current["Mode"].keys():
        return spec
    requested, present = ((item["Mode"]["Replicated"] or {}).get("Replicas") for item in (spec, current))
    return {**spec, "Mode": {"Replicated": {"Replicas": kept_replicas(settings, requested, present)}}}
