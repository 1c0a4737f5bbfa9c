"""The releases of a stack, and the buttons that cancel the newest one or roll it back."""

from collections.abc import Sequence

from core.settings.releases import ACTIVE, State
from pyswarm.client.connection import ApiPath
from pyswarm.client.formatting import seconds_of
from pyswarm.client.texts.plans import MAY_BE_KILLED, plans_of, reason_for, waits_of
from pyswarm.client.texts.releases import author_of, backups_of, cause_of, changed_services, commit_of, message_of
from pyswarm.client.texts.watch import evidence_text
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.parts import Cell, Column, Context, Tone, View, age, cell, link, table

_TONES: dict[str, Tone] = {State.SUCCEEDED: "good", State.SUPERSEDED: "idle", **dict.fromkeys(ACTIVE, "busy")}


def releases_path(stack: str) -> ApiPath[list[api.Release]]:
    return ApiPath(link("pyswarm", "stacks", stack, "releases"))


def releases_of(cluster: Cluster, stack: str) -> list[api.Release]:
    """Return the stack's releases, the newest first; none until they are read, or if the cluster has no releases."""
    return list(cluster.response(releases_path(stack)) or ())


def last_release(releases: Sequence[api.Release]) -> Cell:
    """Return a cell with the number and the state of the newest release, which also identifies this state."""
    if not releases:
        return ""
    return cell(f"{releases[0]['Number']} {releases[0]['State']}", tone=_TONES.get(releases[0]["State"], "bad"))


def release_buttons(stack: str, releases: Sequence[api.Release]) -> View | None:
    """Return Cancel while a release runs, and else Roll back if there is a release to return to."""
    is_active = bool(releases) and releases[0]["State"] in ACTIVE
    if len(releases) < 2 and not is_active:
        return None
    field = {"label": "Release (empty: the state before the last one)", "value": "", "kind": "number"}
    rollback = {"name": "rollback", "text": "Roll back", "field": field}
    button = {"name": "cancel", "text": "Cancel release"} if is_active else rollback
    target = {"collection": "stacks", "id": stack, "shown": releases[0]["Number"]}
    return {"name": stack, "target": target, "buttons": [button]}


def releases_table(context: Context, releases: Sequence[api.Release]) -> View:
    empty = "The stack has no releases. Only `pyswarm stack deploy` makes them."
    return table(context.page, _COLUMNS, releases, lambda item: str(item["Number"]), empty=empty)


def plan_tables(context: Context, releases: Sequence[api.Release]) -> list[View]:
    """Return a table with the plan of the newest release; none if that has nothing to show."""
    if not releases:
        return []
    release = releases[0]
    plans = {name: plan for name, plan in plans_of(release).items() if reason_for(plan) or "Unplaceable" in plan}
    columns: list[Column[str]] = [
        Column("Service", lambda name: cell(name, to=link("service", name))),
        Column("Method", lambda name: plans[name].get("Method", "")),
        Column("Why", lambda name: reason_for(plans[name]), is_long=True),
        Column("Waits for", lambda name: waits_of(release, plans[name]), is_minor=True, is_long=True),
        Column("Warning", lambda name: _warning(plans[name]), is_minor=True, is_long=True),
    ]
    return [table(context.page, columns, plans, str, title=f"Plan of release {release['Number']}")] if plans else []


def _warning(plan: api.UpdatePlan) -> str:
    if plan.get("MayLackMemory"):
        return MAY_BE_KILLED
    return plan.get("Unplaceable", "down while it restarts" if plan.get("Outage") else "")


_COLUMNS: list[Column[api.Release]] = [
    Column("Release", lambda item: last_release([item])),
    Column("Ago", lambda item: age(seconds_of(item["CreatedAt"]))),
    Column("By", author_of, is_minor=True),
    Column("Commit", commit_of, is_minor=True),
    Column("Message", message_of, is_long=True),
    Column("Changed", lambda item: ", ".join(s["Name"] for s in changed_services(item)), is_minor=True, is_long=True),
    Column("Backups", backups_of, is_minor=True),
    Column("Watch", evidence_text, is_minor=True, is_long=True),
    Column("Cause", lambda item: cause_of(item["Cause"]) if "Cause" in item else ""),
]
