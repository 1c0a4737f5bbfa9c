"""The audit trail, from new to old. A click on a user, stack or object shows only its lines."""

from urllib.parse import urlencode

from pyswarm.client.connection import ApiPath
from pyswarm.client.formatting import seconds_of
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.access import ONLY_ADMINS, access_page
from pyswarm.dashboard.views.parts import PAGE_ROWS, Cell, Column, Context, Page, View, cell, moment, table, unread

_FILTERS = ("user", "stack", "object")
_EMPTY = "There are no such lines. Managers record requests while a gateway, a team or a user exists."


def audit_reads(cluster: Cluster, page: Page) -> list[str]:
    """Return the paths of further API calls that the page needs."""
    return [_path(page)] if cluster.is_admin else []


def audit_page(context: Context) -> View:
    cluster, page = context.cluster, context.page
    if not cluster.is_admin:
        return access_page(context, [ONLY_ADMINS])
    path = _path(page)
    trail = cluster.response(path)
    if trail is None or path in cluster.failures:
        return access_page(context, [*_filters(page), unread(cluster, path)])
    gaps: list[View] = [
        {"kind": "text", "tone": "bad", "text": f"The lines of the manager {node} are missing: {reason}"}
        for node, reason in trail["Unreachable"].items()
    ]
    for node, count in trail["Damaged"].items():
        text = f"Damaged lines of the manager {node} are left out ({count} in all)."
        gaps.append({"kind": "text", "tone": "bad", "text": text})
    return access_page(context, [*_filters(page), *gaps, _table(page, trail["Entries"][::-1])])


def _path(page: Page) -> ApiPath[api.AuditTrail]:
    """Return the call for the page's lines, and for the first line of the next page."""
    query = {key: page.query[key] for key in (*_FILTERS, "until") if key in page.query}
    return ApiPath(f"/pyswarm/audit?{urlencode({**query, 'tail': PAGE_ROWS + 1})}")


def _filters(page: Page) -> list[View]:
    chosen = " and ".join(f"the {key} {page.query[key]}" for key in _FILTERS if key in page.query)
    if not chosen:
        return []
    return [{"kind": "text", "text": f"Only lines with {chosen}.", "link": cell("Show all", to="/audit")}]


def _table(page: Page, entries: list[api.AuditEntry]) -> View:
    def as_filter(key: str, name: str) -> Cell:
        is_escaped = "\\" in name  # a filter needs the original text
        return cell(name, to=page.link(until="", **{key: name})) if name and not is_escaped else name

    columns: list[Column[api.AuditEntry]] = [
        Column("Time", lambda entry: moment(seconds_of(entry["Time"]))),
        Column("User", lambda entry: as_filter("user", entry["User"])),
        Column("Action", lambda entry: entry["Action"], is_long=True),
        Column("Object", lambda entry: as_filter("object", entry["Object"]), is_long=True),
        Column("Stack", lambda entry: as_filter("stack", entry["Stack"]), is_minor=True),
        Column("Result", lambda entry: cell(entry["Result"], tone="good" if entry["Result"] == "ok" else "bad")),
        Column("From", lambda entry: entry["Address"]),
        Column("Token", lambda entry: entry["TokenID"], is_minor=True),
        Column("Changed", lambda entry: ", ".join(entry["Fields"]), is_minor=True),
    ]
    shown = table(page, columns, entries[:PAGE_ROWS], lambda entry: f"{entry['Manager']} {entry['Time']}", empty=_EMPTY)
    links = []
    if "until" in page.query:
        links.append(cell("Newest", to=page.link(until="")))
    if len(entries) > PAGE_ROWS:
        links.append(cell("Older", to=page.link(until=_exact_seconds(entries[PAGE_ROWS]["Time"]))))
    return {**shown, "links": links}


def _exact_seconds(time: str) -> str:
    """Return an entry's time in seconds since 1970. A float would lose the nanoseconds."""
    whole, _, fraction = time.removesuffix("Z").partition(".")
    return f"{seconds_of(f'{whole}Z'):.0f}.{fraction}"
