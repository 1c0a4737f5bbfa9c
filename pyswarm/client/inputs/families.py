"""The families of labels that have a compose key."""

from core.settings import autoscale, canary, cron, sidecars, smoke_tests
from core.settings.label_families import AnyFamily

CANARY, CRON, AUTOSCALE, SIDECAR = canary.FAMILY, cron.FAMILY, autoscale.FAMILY, sidecars.FAMILY
WORKLOADS: tuple[AnyFamily, ...] = (CRON, AUTOSCALE, SIDECAR)
"""Their compose keys have a short form, and their errors are `InvalidLabel`."""
WITH_FLAGS = (CANARY, *WORKLOADS)
SMOKE_TEST = smoke_tests.FAMILY
"""It has no flags, because only releases run tests."""
FAMILIES = (*WITH_FLAGS, SMOKE_TEST)
