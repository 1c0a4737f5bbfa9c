"""The releases of a stack, and the buttons that cancel the newest one or return to an earlier one."""

from collections.abc import Sequence

from core.settings.releases import ACTIVE, State
from pyswarm.client.connection import ApiPath
from pyswarm.client.formatting import seconds_of
from pyswarm.client.texts.releases import author_of, backups_of, cause_of, changed_services, commit_of, message_of
from pyswarm.client.texts.watch import evidence_text, worse_note
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.parts import Cell, Column, Context, Tone, View, age, cell, link, table
from pyswarm.dashboard.views.reasons import marked_up

_TONES: dict[str, Tone] = {State.SUCCEEDED: "good", State.SUPERSEDED: "idle", **dict.fromkeys(ACTIVE, "busy")}


def releases_path(stack: str) -> ApiPath[list[api.Release]]:
    return ApiPath(link("pyswarm", "stacks", stack, "releases"))


def releases_of(cluster: Cluster, stack: str) -> list[api.Release]:
    """Return the stack's releases, the newest first; none until they are read, or if the cluster has no releases."""
    return list(cluster.response(releases_path(stack)) or ())


def release_link(release: api.Release | api.ImageRelease) -> str:
    return link("stack", release["Stack"], "releases", str(release["Number"]))


def tone_of(release: api.Release) -> Tone:
    if release.get("KeptWorse") and not release.get("Recovered"):
        return "busy"
    return _TONES.get(release["State"], "bad")


def state_text(release: api.Release) -> str:
    return release["State"] + worse_note(release)


def last_release(releases: Sequence[api.Release]) -> Cell:
    """Return a link with the number and the state of the newest release."""
    if not releases:
        return ""
    newest = releases[0]
    return cell(f"{newest['Number']} {state_text(newest)}", to=release_link(newest), tone=tone_of(newest))


def release_buttons(releases: Sequence[api.Release]) -> View | None:
    """Return Cancel while a release runs, and else Roll back if there is a release to return to."""
    if releases and releases[0]["State"] in ACTIVE:
        return _with_target(releases[0], {"name": "cancel", "text": "Cancel release"})
    if len(releases) < 2:
        return None
    field = {"label": "Release (empty: the state before the last one)", "value": "", "kind": "number"}
    return _with_target(releases[0], {"name": "rollback", "text": "Roll back", "field": field})


def buttons_of_release(release: api.Release, releases: Sequence[api.Release]) -> View | None:
    """Return the button that cancels this one of the stack's `releases`, or that returns to it."""
    if not releases:
        return None
    newest, number = releases[0], release["Number"]
    if newest["State"] in ACTIVE:
        return release_buttons(releases) if newest["Number"] == number else None
    is_current = newest["Number"] == number and "Differs" not in newest
    if is_current or not release.get("Restorable"):
        return None
    return _with_target(newest, {"name": "rollback", "text": "Return to this release", "value": str(number)})


def _with_target(newest: api.Release, button: View) -> View:
    target = {"collection": "stacks", "id": newest["Stack"], "shown": newest["Number"]}
    return {"name": newest["Stack"], "target": target, "buttons": [button]}


def releases_table(context: Context, releases: Sequence[api.Release]) -> View:
    empty = "The stack has no releases. Only deployments with pyswarm make them."
    return table(context.page, _COLUMNS, releases, lambda item: str(item["Number"]), empty=empty)


_COLUMNS: list[Column[api.Release]] = [
    Column("Release", lambda item: last_release([item])),
    Column("Ago", lambda item: age(seconds_of(item["CreatedAt"]))),
    Column("By", author_of, is_minor=True),
    Column("Commit", commit_of, is_minor=True),
    Column("Message", message_of, is_long=True),
    Column("Changed", lambda item: ", ".join(s["Name"] for s in changed_services(item)), is_minor=True, is_long=True),
    Column("Backups", backups_of, is_minor=True),
    Column("Result", lambda item: marked_up(cause_of(item["Cause"])) if "Cause" in item else evidence_text(item)),
]
