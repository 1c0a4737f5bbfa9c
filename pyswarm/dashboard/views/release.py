"""The page of a release: its result, its plan, its changes, and the evidence of its watch."""

from collections.abc import Iterator

from core.settings.releases import ACTIVE, Action
from pyswarm.client.connection import ApiPath
from pyswarm.client.formatting import seconds_of
from pyswarm.client.texts.plans import MAY_BE_KILLED, plans_of, reason_for, waits_of
from pyswarm.client.texts.releases import (
    author_of,
    backups_of,
    cause_of,
    changed_services,
    commit_of,
    input_texts,
    message_of,
    progress_of,
    spared_lines,
)
from pyswarm.client.texts.smoke_tests import planned_tests, test_results
from pyswarm.client.texts.watch import evidence_lines
from pyswarm.common import api
from pyswarm.common.spec_changes import other_versions
from pyswarm.dashboard.views.parts import Cell, Column, Context, View, age, cell, facts, link, table, unread
from pyswarm.dashboard.views.reasons import marked_up
from pyswarm.dashboard.views.releases import buttons_of_release, releases_of, state_text, tone_of
from pyswarm.dashboard.views.settings import change_texts

_ACTIONS: dict[str, str] = {Action.CREATE: "new service", Action.REMOVE: "removed", Action.RUN: "starts again"}


def release_path(stack: str, number: str) -> ApiPath[api.Release]:
    return ApiPath(link("pyswarm", "stacks", stack, "releases", number) + "?specs=1")


def release_page(context: Context, stack: str, number: str) -> View:
    path = release_path(stack, number)
    release = context.cluster.response(path)
    page: View = {"title": f"Release {number} of {stack}", "area": "stacks"}
    if release is None:
        return {**page, "parts": [unread(context.cluster, path)]}
    releases = releases_of(context.cluster, stack)
    actions = buttons_of_release(release, releases) if context.has_buttons(stack) else None
    tables = (
        _output(context, release),
        _changes(context, release),
        _plan(context, release),
        _tests(context, release),
        _evidence(context, release),
    )
    parts = [*_failure(release), *(item for item in tables if item["rows"])]
    return {**page, "heading": {"facts": _facts(release), "actions": actions}, "parts": parts}


def _facts(release: api.Release) -> list[View]:
    inputs = input_texts(release["Inputs"]) if "Inputs" in release else {}
    return facts(
        State=cell(state_text(release), tone=tone_of(release)),
        Stack=cell(release["Stack"], to=link("stack", release["Stack"], "releases")),
        Created=age(seconds_of(release["CreatedAt"])),
        By=author_of(release),
        Commit=commit_of(release),
        Message=message_of(release),
        Backups=backups_of(release),
        Tests=test_results(release),
        **{kind.capitalize(): text for kind, text in inputs.items()},
    )


def _failure(release: api.Release) -> Iterator[View]:
    """Yield why the release has failed, and what its revert has left."""
    if "Cause" in release:
        logs = cell("Logs", to=link("stack", release["Stack"], "logs"))
        yield {"kind": "text", "tone": tone_of(release), "link": logs, **marked_up(cause_of(release["Cause"]))}
    if "RevertCause" in release:
        yield {
            "kind": "text",
            "tone": "bad",
            **marked_up(f"The revert has failed too: {cause_of(release['RevertCause'])}"),
        }
    for line in spared_lines(release):
        yield {"kind": "text", "tone": "busy", "text": line}


def _output(context: Context, release: api.Release) -> View:
    lines = list(enumerate(release["Cause"].get("Output", "").splitlines())) if "Cause" in release else []
    columns: list[Column[tuple[int, str]]] = [Column("Last lines", lambda line: line[1], is_long=True)]
    return table(context.page, columns, lines, lambda line: str(line[0]), title="Output of the smoke test")


def _tests(context: Context, release: api.Release) -> View:
    columns: list[Column[str]] = [Column("Plan", str, is_long=True)]
    return table(context.page, columns, list(planned_tests(release)), str, title="Smoke tests")


def _changes(context: Context, release: api.Release) -> View:
    def progress(item: api.ReleasedService) -> Cell:
        return progress_of(item) if release["State"] in ACTIVE and "Progress" in item else ""

    columns: list[Column[api.ReleasedService]] = [
        Column("Service", lambda item: _service(item["Name"])),
        Column("Progress", progress, is_minor=True, is_long=True),
        Column("Change", lambda item: {"list": _change_lines(context, item)}),
    ]
    return table(context.page, columns, changed_services(release), lambda item: item["Name"], title="Changes")


def _change_lines(context: Context, item: api.ReleasedService) -> list[str]:
    """Return what the release changes in a service, without values that may be passwords."""
    if item["Action"] == Action.UPDATE and "Spec" not in item:
        return ["updated; the settings of this release are no longer kept"]
    lines = []
    if "Spec" in item and "Earlier" in item:
        lines = change_texts(item["Earlier"], item["Spec"], context.cluster.network_names)
        versions = other_versions(item["Earlier"], item["Spec"])
        lines += [f"{noun.capitalize()} {name}: other data" for noun, name in versions]
    return lines or [_ACTIONS.get(item["Action"], "updated")]


def _plan(context: Context, release: api.Release) -> View:
    plans = {name: plan for name, plan in plans_of(release).items() if reason_for(plan) or "Unplaceable" in plan}
    columns: list[Column[str]] = [
        Column("Service", _service),
        Column("Method", lambda name: plans[name].get("Method", "")),
        Column("Why", lambda name: marked_up(reason_for(plans[name])), is_long=True),
        Column("Waits for", lambda name: waits_of(release, plans[name]), is_minor=True, is_long=True),
        Column("Warning", lambda name: marked_up(_warning(plans[name])), is_minor=True, is_long=True),
    ]
    return table(context.page, columns, plans, str, title="Plan")


def _warning(plan: api.UpdatePlan) -> str:
    if plan.get("MayLackMemory"):
        return MAY_BE_KILLED
    return plan.get("Unplaceable", "down while it restarts" if plan.get("Outage") else "")


def _evidence(context: Context, release: api.Release) -> View:
    columns: list[Column[str]] = [Column("Requests during the watch", str)]
    return table(context.page, columns, evidence_lines(release), str, title="Evidence")


def _service(name: str) -> Cell:
    return cell(name, to=link("service", name))
