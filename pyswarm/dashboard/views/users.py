"""The list of users, and the page of a user with the tokens. Both are only for admins."""

import shlex

from pyswarm.client.connection import ApiPath
from pyswarm.client.formatting import natural_sort_key, seconds_of
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.access import ONLY_ADMINS, access_page
from pyswarm.dashboard.views.parts import (
    Cell,
    Column,
    Context,
    Page,
    View,
    age,
    cell,
    facts,
    link,
    missing,
    moment,
    table,
    unread,
)

_USERS = ApiPath[list[api.User]]("/pyswarm/users")
_NEW_USER: View = {"kind": "text", "text": "To add one:", "command": "pyswarm user add NAME --grant deployer:TEAM"}


def user_reads(cluster: Cluster, page: Page) -> list[str]:
    """Return the paths of further API calls that the page needs."""
    return [_USERS] if cluster.is_admin else []


def users_page(context: Context) -> View:
    users = _users(context.cluster)
    if users is None:
        return access_page(context, [_why_no_users(context.cluster)])

    def count(user: api.User, is_invitation: bool) -> str:
        return str(sum(token["Invitation"] == is_invitation for token in _valid_tokens(user, context.now)))

    columns: list[Column[api.User]] = [
        Column("User", lambda user: cell(user["Spec"]["Name"], to=link("user", user["Spec"]["Name"]))),
        Column("Grants", _grants, is_long=True),
        Column("Tokens", lambda user: count(user, is_invitation=False), is_number=True),
        Column("Invitations", lambda user: count(user, is_invitation=True), is_number=True),
        Column("Login", _login),
    ]
    rows = sorted(users, key=lambda user: natural_sort_key(user["Spec"]["Name"]))
    listed = table(context.page, columns, rows, lambda user: user["ID"], empty="There is no user.")
    return access_page(context, [listed, _NEW_USER])


def user_page(context: Context) -> View:
    name = context.page.path[1]
    users = _users(context.cluster)
    if users is None:
        return {"title": name, "area": "access", "parts": [_why_no_users(context.cluster)]}
    user = next((item for item in users if item["Spec"]["Name"] == name), None)
    if user is None:
        return {**missing("user", name), "area": "access"}
    shown = facts(
        Grants=_grants(user),
        Login=_login(user),
        Claims=", ".join(f"{key}={value}" for key, value in user["Spec"]["Claims"].items()),
        Created=age(seconds_of(user["CreatedAt"])),
        Activity=cell("audit trail", to=Page(("audit",)).link(user=name)),
    )
    return {"title": name, "area": "access", "heading": {"facts": shown}, "parts": [_tokens_table(context, user)]}


def _users(cluster: Cluster) -> list[api.User] | None:
    return cluster.response(_USERS) if cluster.is_admin else None


def _why_no_users(cluster: Cluster) -> View:
    return unread(cluster, _USERS) if cluster.is_admin else ONLY_ADMINS


def _grants(user: api.User) -> str:
    return ", ".join(user["Spec"]["Grants"])


def _login(user: api.User) -> str:
    spec = user["Spec"]
    return spec["Email"] or spec.get("Account") or spec["Issuer"] or "token"


def _valid_tokens(user: api.User, now: float) -> list[api.Token]:
    return [token for token in user["Tokens"] if seconds_of(token["ExpiresAt"]) > now]


def _tokens_table(context: Context, user: api.User) -> View:
    login = context.cluster.login

    def show_kind(token: api.Token) -> str:
        if login is not None and login["TokenID"] == token["ID"]:
            return "this login"
        return "invitation" if token["Invitation"] else "token"

    def show_revocation(token: api.Token) -> Cell:
        return cell("", command=shlex.join(("pyswarm", "user", "revoke", user["Spec"]["Name"], token["ID"])))

    columns: list[Column[api.Token]] = [
        Column("ID", lambda token: token["ID"]),
        Column("Kind", show_kind),
        Column("Device", lambda token: token["Device"], is_minor=True, is_long=True),
        Column("Age", lambda token: age(seconds_of(token["CreatedAt"]))),
        Column("Expires", lambda token: moment(seconds_of(token["ExpiresAt"]))),
        Column("To revoke it", show_revocation),
    ]
    tokens = _valid_tokens(user, context.now)
    empty = "The user has no valid token or invitation."
    return table(context.page, columns, tokens, lambda token: token["ID"], title="Tokens", empty=empty)
