"""The families of labels that have flags and a compose key."""

from core.settings import autoscale, canary, cron, sidecars
from core.settings.label_families import AnyFamily

CANARY, CRON, AUTOSCALE, SIDECAR = canary.FAMILY, cron.FAMILY, autoscale.FAMILY, sidecars.FAMILY
WORKLOADS: tuple[AnyFamily, ...] = (CRON, AUTOSCALE, SIDECAR)
"""Their compose keys have a short form, and their errors are `InvalidLabel`."""
FAMILIES = (CANARY, *WORKLOADS)
