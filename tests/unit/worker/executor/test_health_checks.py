"""The intervals of a new task's health check."""

import pytest

from core.clock import SECOND
from core.model import ContainerSpec, HealthCheck, TaskSpec
from core.settings.ready import START_PERIOD
from worker.executor.docker.health import start_config
from worker.executor.health_checks import EarlyPlan, early_plan, effective_check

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
    image = {"Healthcheck": {"Test": ["CMD", "true"], **of_image}}
    check = effective_check(spec, image)
    assert check.start_interval == start_interval
    assert bool(early_plan(spec, image, check, has_start_interval=True)) == is_early


@pytest.mark.parametrize(
    ("name", "image", "needs_port"),
    [
        ("postgres:17", {}, True),
        ("own-db", {"ExposedPorts": {"5432/tcp": {}}}, True),
        ("wiki", {"ExposedPorts": {"3000/tcp": {}}, "Volumes": {"/data": {}}}, True),
        ("worker", {"ExposedPorts": {"8000/tcp": {}}}, False),
    ],
)
def test_server_with_data_gets_no_further_checks_before_it_listens(name, image, needs_port):
    spec = TaskSpec(ContainerSpec(name, health_check=HealthCheck(("CMD", "true"))), service_labels={START_PERIOD: "5m"})
    check = effective_check(spec, image)
    assert check.start_interval == (check.interval if needs_port else SECOND)
    assert early_plan(spec, image, check, has_start_interval=True).needs_port == needs_port


async def test_temporary_server_and_port_mapper_cause_no_early_check(monkeypatch):
    phases = [[], [("127.0.0.1", 5432)], [("::", 4369), ("::", 25672)], [("::", 5672)]]
    monkeypatch.setattr("worker.listeners.listeners_of", lambda pid: phases.pop(0))
    turns = EarlyPlan(interval=1, needs_port=True).turns(1, lambda: not phases)
    assert [len(phases) async for _ in turns] == [0]


@pytest.mark.parametrize(("image", "remaining"), [("influxdb:2", [0]), ("shop", [1, 0])])
async def test_port_of_a_setup_counts_only_for_its_image(monkeypatch, image, remaining):
    phases = [[("::", 9999)], [("::", 8086)]]
    monkeypatch.setattr("worker.listeners.listeners_of", lambda pid: phases.pop(0))
    spec = TaskSpec(ContainerSpec(image=image), service_labels={START_PERIOD: f"{PERIOD}ns"})
    config = {"Healthcheck": {"Test": ["CMD", "true"]}, "Volumes": {"/data": {}}, "ExposedPorts": {"8086/tcp": {}}}
    plan = early_plan(spec, config, effective_check(spec, config), has_start_interval=True)
    assert [len(phases) async for _ in plan._replace(interval=1).turns(1, lambda: not phases)] == remaining


def test_start_interval_works_on_an_engine_without_one():
    own = HealthCheck(("CMD", "true"), start_period=PERIOD, start_interval=2 * SECOND)
    spec = TaskSpec(ContainerSpec(health_check=own))
    plan = early_plan(spec, {}, effective_check(spec, {}), has_start_interval=False)
    assert plan == EarlyPlan(end=PERIOD, interval=2 * SECOND)


def test_only_engines_from_version_25_get_the_start_interval():
    check = HealthCheck(start_period=PERIOD, start_interval=SECOND)
    assert start_config(check, (1, 43)) == {"StartPeriod": PERIOD}
    assert start_config(check, (1, 44)) == {"StartPeriod": PERIOD, "StartInterval": SECOND}
