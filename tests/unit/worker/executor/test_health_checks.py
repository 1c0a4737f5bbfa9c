"""The intervals of a new task's health check."""

import pytest

from core.clock import SECOND
from core.model import ContainerSpec, HealthCheck, TaskSpec
from core.settings.ready import START_PERIOD
from worker.executor.docker.health import start_config
from worker.executor.health_checks import effective_check, has_early_checks

PERIOD = 300 * SECOND


@pytest.mark.parametrize(
    ("own", "of_image", "period", "start_interval", "is_early"),
    [
        (HealthCheck(), {}, PERIOD, SECOND, True),
        (HealthCheck(start_period=SECOND), {}, PERIOD, SECOND, True),
        (HealthCheck(interval=SECOND // 2), {}, PERIOD, SECOND // 2, False),
        (HealthCheck(start_interval=SECOND // 2), {}, PERIOD, SECOND // 2, False),
        (HealthCheck(start_interval=7 * SECOND), {}, PERIOD, 7 * SECOND, False),
        (HealthCheck(), {"StartInterval": 7 * SECOND}, PERIOD, 7 * SECOND, False),
        (HealthCheck(), {}, 0, 5 * SECOND, False),
    ],
)
def test_label_gives_early_checks_unless_there_is_a_start_interval(
    own: HealthCheck, of_image: dict[str, int], period: int, start_interval: int, is_early: bool
):
    spec = TaskSpec(ContainerSpec(health_check=own), service_labels={START_PERIOD: f"{period}ns"})
    check = effective_check(own, {"Healthcheck": {"Test": ["CMD", "true"], **of_image}}, period)
    assert (check.start_interval, has_early_checks(spec, check)) == (start_interval, is_early)


def test_only_engines_from_version_25_get_the_start_interval():
    check = HealthCheck(start_period=PERIOD, start_interval=SECOND)
    assert start_config(check, (1, 43)) == {"StartPeriod": PERIOD}
    assert start_config(check, (1, 44)) == {"StartPeriod": PERIOD, "StartInterval": SECOND}
