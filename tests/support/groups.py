"""Specs and checks for services with sidecars."""

from dataclasses import replace

from core.model import ServiceSpec
from core.sidecars import SHARES, SIDECAR_OF
from tests.support.small_cluster import spec


def sidecar(name="proxy", of="web", shares="network", base: ServiceSpec | None = None, **rest) -> ServiceSpec:
    made = base or spec(None, name=name, **rest)
    return replace(made, labels={**made.labels, SIDECAR_OF: of, SHARES: shares})
