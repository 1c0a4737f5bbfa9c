"""Shows the managers' findings about what needs the user's attention."""

import json
from collections.abc import Iterable, Sequence
from urllib.parse import urlencode

from core.words import shortened
from pyswarm.client.connection import ApiPath
from pyswarm.client.texts.findings import ERROR, RISKS, WARNING, gaps_in, problems_in
from pyswarm.client.texts.reasons import objections
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.finding_links import link_for_code, link_for_command
from pyswarm.dashboard.views.parts import Context, Page, Tone, View, cell, fold, link
from pyswarm.dashboard.views.reasons import marked_up, with_command

_MAX_PROBLEMS = 20
_LONGEST_NAMES = 120
"""In bytes."""
_PAGES = {
    "cluster": ("Cluster", "nodes"),
    "notifier": ("Messages", "nodes"),
    "backup-target": ("Backups", "volumes"),
    "team": ("Teams", "stacks"),
    "image": ("Images", "images"),
    "path": ("Folders", "volumes"),
}
"""The titles and pages of subjects that have no page of their own. All findings of such a type share one item."""


def explanation_of(service_id: str) -> ApiPath[api.Explanation]:
    """Return the path of the API's call that explains where the tasks of a service can run."""
    return ApiPath(f"/pyswarm/services/{service_id}/explain")


def findings_path(page: Page) -> ApiPath[list[api.Finding]]:
    """Return the path of the API's call for the page's findings; empty if the page shows none."""
    kind, name = (*page.path, "", "")[:2]
    if kind not in ("", "service", "stack", "node", "volume", "volumes"):
        return ApiPath("")
    filters = {kind: [name]} if kind in ("service", "stack") else {}
    query = {"filters": json.dumps({**filters, "severity": [ERROR, WARNING]}), "gaps": 1}
    return ApiPath(f"/pyswarm/findings?{urlencode(query)}")


def problem_reads(cluster: Cluster, page: Page) -> list[str]:
    """Return the paths of the calls for the page's findings, and for the nodes' objections to waiting tasks."""
    shown = (item for found in list(_by_owner(cluster, page).values())[:_MAX_PROBLEMS] for item in found)
    explained: list[str] = [explanation_of(item["Subject"]["ID"]) for item in shown if item["Code"] == "placement"]
    explained += [] if page.path else [RISKS]
    return [path, *explained] if (path := findings_path(page)) else []


def problem_parts(context: Context) -> list[View]:
    """Return a part with the page's problems if it has any, and parts that say what could not be read."""
    found = list(_by_owner(context.cluster, context.page).items())
    shown = [_show(context, *owner, findings) for owner, findings in found[:_MAX_PROBLEMS]]
    parts: list[View] = [{"kind": "problems", "items": shown, "more": len(found) - len(shown)}] if shown else []
    has_error = any(item["Severity"] == ERROR for _, findings in found for item in findings)
    if shown and not has_error and not context.page.path:  # only errors may push the services down
        names = shortened(", ".join(name for (name, _), _ in found), _LONGEST_NAMES)
        parts = [fold("warnings", cell(f"Warnings about {names}", tone="busy"), parts)]
    path = findings_path(context.page)
    for gap in gaps_in(context.cluster.response(path) or ()):
        parts.append({"kind": "text", "tone": "busy", **marked_up(f"Note: {gap['Message']}.")})
    if reason := context.cluster.failures.get(path):
        parts.append({"kind": "text", "tone": "bad", "text": f"The present problems cannot be read: {reason}"})
    return parts


def _by_owner(cluster: Cluster, page: Page) -> dict[tuple[str, str], list[api.Finding]]:
    """Group the page's findings by the name and the link of the object under which they are shown."""
    kind, name = (*page.path, "", "")[:2]
    found: dict[tuple[str, str], list[api.Finding]] = {}
    for finding in problems_in(cluster.response(findings_path(page)) or ()):
        subject = finding["Subject"]
        is_own = subject["Type"] == kind and name in (subject.get("Name"), subject.get("ID"))
        if is_own or kind in ("", "service", "stack") or (kind == "volumes" and subject["Type"] in ("volume", "path")):
            found.setdefault(_owner(finding), []).append(finding)
    return {owner: sorted(items, key=lambda item: item["Severity"] != ERROR) for owner, items in found.items()}


def _owner(finding: api.Finding) -> tuple[str, str]:
    subject = finding["Subject"]
    if subject["Type"] in _PAGES:
        title, page = _PAGES[subject["Type"]]
        return title, link(page)
    if subject["Type"] in ("node", "volume", "stack"):
        return subject["Name"], link(subject["Type"], subject["ID" if subject["Type"] == "node" else "Name"])
    return finding["Services"][0], link("service", finding["Services"][0])


def _show(context: Context, name: str, to: str, findings: Sequence[api.Finding]) -> View:
    """Return one item for the browser. On the page of the object itself, leave out the name."""
    first = findings[0]
    is_named = to != link(*context.page.path)
    tone: Tone = "bad" if first["Severity"] == ERROR else "busy"
    findings = _with_images_counted(findings)
    lines = [line for finding in findings for line in _lines(context.cluster, finding)]
    return {
        "key": f"{name} {to}",
        "title": cell(name, to=to, tone=tone) if is_named else "",
        **lines[0],
        "tone": tone,
        "reasons": lines[1:],
        "details": "\n".join(line for finding in findings for line in finding.get("Details", ())),
    }


def _with_images_counted(findings: Sequence[api.Finding]) -> Sequence[api.Finding]:
    """Keep the first finding about images and count the others, because a node that is down affects most images."""
    first, *others = findings
    if first["Subject"]["Type"] != "image" or not others:
        return findings
    verb = "lacks" if len(others) == 1 else "lack"
    return [first, {"Code": "image", "Message": f"{len(others)} more {verb} copies"}]


def _lines(cluster: Cluster, finding: api.Finding) -> Iterable[View]:
    """Yield the message and the remedy. A link replaces a command that only prints what a page shows."""
    command = finding.get("Command", "")
    page = link_for_command(cluster, command)
    tab = None if page else link_for_code(finding)
    yield marked_up(finding["Message"]) | ({"link": tab} if tab else {})
    if "Remedy" in finding:
        yield with_command(finding["Remedy"], command, page)
    if finding["Code"] == "placement":
        explanation = cluster.response(explanation_of(finding["Subject"]["ID"]))
        yield from (with_command(*reason) for reason in objections(explanation))
