"""The schedule and the runs of a cron job."""

from core.clock import SECOND
from core.units import format_duration
from pyswarm.client.formatting import seconds_of
from pyswarm.client.texts.workloads import zoned_time
from pyswarm.common import api
from pyswarm.dashboard.views.parts import Cell, Column, Context, Tone, View, age, cell, facts, link, table
from pyswarm.dashboard.views.tasks import FAILED, node_name

_TONES: dict[str, Tone] = {
    "running": "busy",
    "succeeded": "good",
    "replaced": "idle",
    "skipped": "idle",
    "stopped": "idle",
}
"""All other results are bad."""


def cron_state(cron: api.Cron) -> View:
    """Return the cell that replaces the number of tasks between two runs."""
    run = cron.get("Run")
    text, tone = (_result(run), _TONES.get(run["Result"], "bad")) if run else ("no run yet", "idle")
    if cron["Paused"]:
        return cell(f"paused, {text}", tone="bad" if tone == "bad" else "idle")
    return cell(text, tone=tone, at=_ended(run) if run else 0)


def cron_facts(service: api.Service) -> list[View]:
    if not (cron := service.get("Cron")):
        return []
    success = cron.get("LastSuccess")
    return facts(
        Schedule=f"{cron['Schedule']} ({cron['Timezone']})",
        Next_run=zoned_time(cron["NextTimes"][0], cron["Timezone"]) if cron["NextTimes"] else "paused",
        Last_success=age(_ended(success)) if success else "none",
    )


def runs_tables(context: Context, service: api.Service) -> list[View]:
    """Return a table with a cron job's stored runs and dropped times, the newest first."""
    if not (cron := service.get("Cron")):
        return []
    stored = (cron.get("Run"), cron.get("PreviousRun"), cron.get("LastSuccess"), cron.get("LastFailure"))
    runs = list({run["Iteration"]: run for run in stored if run}.values())
    runs += [
        {"ScheduledAt": times["Last"], "Result": result, "Message": _dropped(times)}
        for result, times in (("skipped", cron.get("Skipped")), ("missed", cron.get("Missed")))
        if times
    ]
    runs.sort(key=lambda run: -seconds_of(run["ScheduledAt"]))

    def time(run: api.CronRun) -> str:
        return zoned_time(run["ScheduledAt"], cron["Timezone"]) + (" (manual)" if run.get("Manual") else "")

    columns: list[Column[api.CronRun]] = [
        Column("Time", time),
        Column("Result", lambda run: cell(_result(run), tone=_TONES.get(run["Result"], "bad"))),
        Column("Took", _took, is_minor=True),
        Column("Log", lambda run: _log(context, service, run)),
        Column("Details", lambda run: run.get("Message", ""), is_minor=True),
    ]
    title, empty = "Last results", "The job has not run yet."
    return [
        table(context.page, columns, runs, lambda run: run["ScheduledAt"] + run["Result"], title=title, empty=empty)
    ]


def _log(context: Context, service: api.Service, run: api.CronRun) -> Cell:
    """Return a link to the log of one of the run's tasks, preferably of one that has failed."""
    tasks = [
        task
        for task in context.cluster.tasks_of.get(service["ID"], {}).values()
        if task.get("NodeID") and task.get("JobIteration", {}).get("Index", 0) == run.get("Iteration")
    ]
    task = max(tasks, key=lambda task: task["Status"]["State"] in FAILED, default=None)
    if task is None:
        return ""
    return cell(f"on {node_name(context.cluster.nodes, task['NodeID'])}", to=link("task", task["ID"], "logs"))


def _dropped(times: api.DroppedTimes) -> str:
    return f"{times['Count']} times: {times['Reason']}" if times["Count"] > 1 else times["Reason"]


def _took(run: api.CronRun) -> str:
    if "EndedAt" not in run:
        return ""
    return format_duration(round(max(0, _ended(run) - seconds_of(run["StartedAt"]))) * SECOND)


def _ended(run: api.CronRun) -> float:
    return seconds_of(run.get("EndedAt", ""))


def _result(run: api.CronRun) -> str:
    return run["Result"].replace("-", " ")
