"""Texts about cron jobs, autoscaled services and sidecars."""

from collections.abc import Iterator, Mapping, Sequence

from core.clock import SECOND
from core.errors import InvalidArgument
from core.settings.autoscale import LABEL as AUTOSCALE
from core.settings.cron import time_in_zone, valid_cron
from core.units import format_duration
from pyswarm.client.formatting import ago, seconds_of
from pyswarm.client.stopping import is_job
from pyswarm.client.workloads import group_of, is_cron_job, main_of
from pyswarm.common import api


def zoned_time(moment: str, timezone: str = "UTC") -> str:
    """Return a time of the API like `2027-01-15 02:30:00 CET`. It is in UTC if this process cannot read the zone."""
    time = int(seconds_of(moment)) * SECOND
    try:
        return time_in_zone(time, timezone)
    except InvalidArgument:
        return time_in_zone(time, "UTC")


def schedule_line(service: api.Service) -> str:
    """Return the next three times of a cron job. It ends a command in place of a wait."""
    cron, name = service["Cron"], service["Spec"]["Name"]
    if service.get("Stopped"):
        return f"{name} has no next run while it is stopped"
    times = ", ".join(zoned_time(moment, cron["Timezone"]) for moment in cron["NextTimes"])
    now = f"{name} is running now; see `pyswarm service logs {name}`. " if _is_running(cron) else ""
    return now + (f"The schedule of {name} is paused" if cron["Paused"] else f"Next runs of {name}: {times}")


def replicas_remark(service: api.Service) -> str:
    """Return what `service ls` shows after the number of tasks; an empty string for an ordinary service."""
    if service.get("Stopped"):
        return "stopped"
    if cron := service.get("Cron"):
        return f"{_last_run(cron)}, {_next_run(cron)}"
    if autoscale := service.get("Autoscale"):
        return _autoscale_remark(autoscale)
    if main := main_of(service["Spec"]):
        return f"sidecar of {main}"
    return ""


def _last_run(cron: api.Cron) -> str:
    if _is_running(cron):
        return "running"
    if "Run" in cron:
        return f"last run {_result(cron['Run'])}"
    return "no run yet"


def _next_run(cron: api.Cron) -> str:
    if not cron["NextTimes"]:
        return "paused"
    return f"next {zoned_time(cron['NextTimes'][0], cron['Timezone'])}"


def _autoscale_remark(autoscale: api.Autoscale) -> str:
    text = f"autoscale {autoscale['Minimum']}-{autoscale['Maximum']}"
    if step := autoscale.get("LastStep"):
        text += f", last step {step['From']} -> {step['To']}"
    return text


def pretty_workload(service: api.Service, sidecars: Sequence[str], now: float) -> Iterator[str]:
    """Yield the lines of `inspect --pretty`. `sidecars` are the names of the service's sidecars."""
    if "Cron" in service:
        yield from _pretty_cron(service["Cron"])
    if autoscale := service.get("Autoscale"):
        yield "Autoscale:"
        yield f" Range:\t\t{autoscale['Minimum']}-{autoscale['Maximum']}"
        yield f" Down after:\t{format_duration(autoscale['DownAfter'])}"
        if step := autoscale.get("LastStep"):
            yield f" Last step:\t{step['From']} -> {step['To']}, {ago(step['Time'], now).lower()}: {step['Reason']}"
    if main := main_of(service["Spec"]):
        yield f"Sidecar of:\t{main}"
    if sidecars:
        yield f"Sidecars:\t{', '.join(sidecars)}"


def planned_role(spec: api.ServiceSpec, existing: Mapping[str, api.ServiceSpec]) -> Iterator[str]:
    """Yield the lines of `stack plan` for a new service. `existing` has the stack's present specs by name."""
    labels, main = spec["Labels"], main_of(spec)
    if cron := valid_cron(labels):
        paused = ", paused" if cron.is_paused else ""
        yield f"cron job: {cron.expression} in {cron.timezone}{paused}; the deployment starts no run"
    if AUTOSCALE in labels:
        yield f"autoscaled: {labels[AUTOSCALE]} replicas"
    if main:
        is_running = main in existing and not is_job(existing[main])
        yield f"sidecar of {main}" + (f": restarts the tasks of {main}" if is_running else "")


def planned_effect(
    current: api.ServiceSpec, desired: api.ServiceSpec, specs: Mapping[str, api.ServiceSpec], restarts: bool
) -> str:
    """Return what an update does to tasks, or an empty string for an ordinary service.

    `specs` has the stack's specs after the change. `restarts` is whether an ordinary service's tasks would restart.
    """
    main = main_of(desired)
    if main != main_of(current):
        role = f"as a sidecar of {main}" if main else f"independent of {main_of(current)}"
        restarts_main = main in specs and not is_job(desired)
        return f"stops all its tasks, then runs {role}" + (f"; restarts the tasks of {main}" if restarts_main else "")
    if is_cron_job(desired) or (main and is_job(desired)):
        return "applies from the next run; starts and stops no run"
    if is_cron_job(current):
        return "runs it now, as a job without a schedule"
    others = [name for name in group_of(desired, specs) if name != desired["Name"]]
    return f"restarts its tasks, and those of {', '.join(others)}" if restarts and others else ""


def _pretty_cron(cron: api.Cron) -> Iterator[str]:
    zone = cron["Timezone"]
    yield "Cron:"
    yield f" Schedule:\t{cron['Schedule']} ({zone})"
    yield f" Next runs:\t{', '.join(zoned_time(moment, zone) for moment in cron['NextTimes']) or 'none, paused'}"
    for kind, run in (
        ("run", cron.get("Run")),
        ("success", cron.get("LastSuccess")),
        ("failure", cron.get("LastFailure")),
    ):
        if run:
            message = f": {run['Message']}" if run.get("Message") else ""
            yield f" Last {kind}:\t{zoned_time(run['ScheduledAt'], zone)}, {_result(run)}{message}"
    for kind, dropped in (("skipped", cron.get("Skipped")), ("missed", cron.get("Missed"))):
        if dropped:
            yield f" Last {kind}:\t{zoned_time(dropped['Last'], zone)}, because {dropped['Reason']}"


def _is_running(cron: api.Cron) -> bool:
    return cron.get("Run", {}).get("Result") == "running"


def _result(run: api.CronRun) -> str:
    return run["Result"].replace("-", " ")
