"""The list of teams, with their usage beside their quota."""

from functools import partial

from core.settings.teams import RESOURCES, Resource
from pyswarm.client.connection import ApiPath
from pyswarm.client.texts.teams import amount_of
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.access import access_page
from pyswarm.dashboard.views.parts import Cell, Column, Context, Page, View, cell, table, unread

_TEAMS = ApiPath[list[api.Team]]("/pyswarm/teams")


def team_reads(cluster: Cluster, page: Page) -> list[str]:
    """Return the paths of further API calls that the page needs."""
    return [_TEAMS, *map(_usage_of, cluster.response(_TEAMS) or ())]


def teams_page(context: Context) -> View:
    cluster = context.cluster
    columns: list[Column[api.Team]] = [Column("Team", lambda team: team["Spec"]["Name"])]
    for resource in RESOURCES:
        title = resource.noun[0].upper() + resource.noun[1:]
        columns.append(Column(title, partial(_amount, cluster, resource), is_number=True))
    columns.append(Column("Stacks", lambda team: ", ".join(team["Spec"]["Stacks"])))
    teams = cluster.response(_TEAMS)
    rows = sorted(teams or (), key=lambda team: team["Spec"]["Name"])
    part = table(context.page, columns, rows, lambda team: team["ID"], title="Usage / quota", empty="There is no team.")
    return access_page(context, [unread(cluster, _TEAMS) if teams is None else part])


def _amount(cluster: Cluster, resource: Resource, team: api.Team) -> Cell:
    usage = cluster.response(_usage_of(team))
    if usage is None:
        return ""
    amount = amount_of(resource, usage["Usage"], team["Spec"]["Quota"])
    return cell(amount.text, tone="busy" if amount.is_exhausted else "")


def _usage_of(team: api.Team) -> ApiPath[api.TeamUsage]:
    return ApiPath(f"{_TEAMS}/{team['ID']}/usage")
