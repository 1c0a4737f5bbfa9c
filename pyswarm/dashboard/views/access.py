"""What the pages of teams, users and the audit trail share."""

from pyswarm.dashboard.views.parts import Context, View, tabs

_TABS = {"teams": "Teams", "users": "Users", "audit": "Audit trail"}
ONLY_ADMINS: View = {"kind": "empty", "text": "Only admins can see this page."}


def access_page(context: Context, parts: list[View]) -> View:
    """Return the view of one of the tabs."""
    names = _TABS if context.cluster.is_admin else {"teams": _TABS["teams"]}
    heading = {"facts": [], "tabs": tabs(context.page, (), names)}
    return {"title": _TABS[context.page.path[0]], "area": "access", "heading": heading, "parts": parts}
