"""The spec of a stopped service, which is the same in Swarm and in pyswarm.

A stopped service has no tasks, published ports or routes. One label holds what was removed from its spec, so a single
update stops or resumes it, and a migration needs no other stored state.
"""

import json
from collections.abc import Mapping, Sequence
from copy import deepcopy
from typing import Literal

from core.errors import FailedPrecondition
from core.settings.labels import NO_NODE, STOPPED
from core.settings.sidecars import SHARES, SIDECAR_OF
from pyswarm.common import api

_OWN_LABELS = "pyswarm."
"""These labels can refer to published ports, or start the router."""
_KEPT = (SIDECAR_OF, SHARES)
"""A sidecar stays in its group, and stops with its main service."""
_COUNTS: Mapping[str, Literal["Replicas", "TotalCompletions"]] = {
    "Replicated": "Replicas",
    "ReplicatedJob": "TotalCompletions",
}
_MODES: Sequence[api.ModeName] = ("Replicated", "Global", "ReplicatedJob", "GlobalJob")


def mode_of(mode: api.Mode) -> api.ModeName:
    """Return the only key of `mode`."""
    return next(name for name in _MODES if name in mode)


def is_stopped(spec: api.ServiceSpec) -> bool:
    """Return whether `stopped` has made this spec, and nobody has started the service since."""
    return STOPPED in (spec.get("Labels") or {}) and not _wants_tasks(spec)


def is_job(spec: api.ServiceSpec) -> bool:
    return bool(spec["Mode"].keys() & {"ReplicatedJob", "GlobalJob"})


def origin_of(spec: api.ServiceSpec) -> str:
    """Return the `origin` with which the spec was stopped, or an empty string."""
    return str(_saved(spec).get("Origin", "")) if STOPPED in (spec.get("Labels") or {}) else ""


def stopped(spec: api.ServiceSpec, origin: str = "") -> api.ServiceSpec:
    """Return the spec without tasks, published ports and pyswarm's labels. It may be stopped already.

    For a copy, `origin` identifies the spec in Swarm to which it corresponds.
    """
    origin, spec = origin or origin_of(spec), resumed(spec)
    labels = spec.get("Labels") or {}
    saved: api.StoppedSettings = {
        "Mode": deepcopy(spec["Mode"]),
        "Origin": origin,
        "Ports": (spec.get("EndpointSpec") or {}).pop("Ports", []),
        "Labels": {key: value for key, value in labels.items() if key.startswith(_OWN_LABELS) and key not in _KEPT},
    }
    text = json.dumps({key: value for key, value in saved.items() if value}, separators=(",", ":"), sort_keys=True)
    spec["Labels"] = {key: value for key, value in labels.items() if key not in saved["Labels"]} | {STOPPED: text}
    mode = mode_of(spec["Mode"])
    if mode in _COUNTS:
        spec["Mode"][mode][_COUNTS[mode]] = 0
    else:
        _set_constraints(spec, [*_constraints(spec), NO_NODE])
    return spec


def resumed(spec: api.ServiceSpec) -> api.ServiceSpec:
    """Return a copy of the spec with what `stopped` has removed. Replicas, ports and labels that were set since stay.

    Raises FailedPrecondition if the label is damaged.
    """
    spec = deepcopy(spec)
    if STOPPED not in (spec.get("Labels") or {}):
        return spec
    saved = _saved(spec)
    del spec["Labels"][STOPPED]
    spec["Labels"] = saved.get("Labels", {}) | spec["Labels"]
    if not _wants_tasks(spec):
        spec["Mode"] = saved["Mode"]
    if NO_NODE in _constraints(spec):
        _set_constraints(spec, [item for item in _constraints(spec) if item != NO_NODE])
    endpoint = spec.get("EndpointSpec") or {}
    newer = endpoint.get("Ports") or []
    if ports := [port for port in saved.get("Ports", ()) if not any(_replaces(other, port) for other in newer)]:
        spec["EndpointSpec"] = {**endpoint, "Ports": [*ports, *newer]}
    return spec


def _replaces(port: api.Port, saved: api.Port) -> bool:
    number: Literal["PublishedPort", "TargetPort"] = "PublishedPort" if saved.get("PublishedPort") else "TargetPort"
    return bool(port.get(number) == saved.get(number) and port.get("Protocol", "tcp") == saved.get("Protocol", "tcp"))


def _saved(spec: api.ServiceSpec) -> api.StoppedSettings:
    try:
        saved: api.StoppedSettings = json.loads(spec["Labels"][STOPPED])
        is_valid = (
            saved["Mode"].keys() == spec["Mode"].keys()
            and all(isinstance(item, dict) for item in (*saved["Mode"].values(), saved.get("Labels", {})))
            and all(isinstance(port, dict) for port in saved.get("Ports", ()))
        )
    except ValueError, KeyError, TypeError, AttributeError, RecursionError:
        is_valid = False
    if not is_valid:
        raise FailedPrecondition(
            f"the label {STOPPED} of service {spec['Name']} is damaged: deploy the service again, or remove the label "
            "and set its replicas and ports with `service update`"
        )
    return saved


def _wants_tasks(spec: api.ServiceSpec) -> bool:
    mode = mode_of(spec["Mode"])
    return spec["Mode"][mode].get(_COUNTS[mode]) != 0 if mode in _COUNTS else NO_NODE not in _constraints(spec)


def _constraints(spec: api.ServiceSpec) -> list[str]:
    return (spec["TaskTemplate"].get("Placement") or {}).get("Constraints") or []


def _set_constraints(spec: api.ServiceSpec, constraints: list[str]) -> None:
    placement = spec["TaskTemplate"]["Placement"] = spec["TaskTemplate"].get("Placement") or {}
    placement["Constraints"] = constraints
    if not constraints:
        del placement["Constraints"]
