"""The list of teams, with their usage beside their quota."""

from collections.abc import Mapping
from functools import partial
from typing import cast

from core.settings.teams import RESOURCES, Resource
from pyswarm.client.connection import ApiPath
from pyswarm.common import api
from pyswarm.dashboard.cluster import Cluster
from pyswarm.dashboard.views.parts import Cell, Column, Context, Page, View, cell, table

_TEAMS = ApiPath[list[api.Team]]("/pyswarm/teams")


def team_reads(cluster: Cluster, page: Page) -> list[str]:
    """Return the paths of further API calls that the page needs."""
    return [_TEAMS, *map(_usage_of, cluster.response(_TEAMS) or ())]


def teams_page(context: Context) -> View:
    cluster = context.cluster
    columns: list[Column[api.Team]] = [
        Column("Team", lambda team: team["Spec"]["Name"]),
        *(
            Column(item.noun[0].upper() + item.noun[1:], partial(_amount, cluster, item), is_number=True)
            for item in RESOURCES
        ),
        Column("Stacks", lambda team: ", ".join(team["Spec"]["Stacks"])),
    ]
    teams = cluster.response(_TEAMS)
    rows = sorted(teams or (), key=lambda team: team["Spec"]["Name"])
    part = table(context.page, columns, rows, lambda team: team["ID"], title="Usage / quota", empty="There is no team.")
    return {"title": "Teams", "area": "teams", "parts": [{"kind": "loading"} if teams is None else part]}


def _amount(cluster: Cluster, resource: Resource, team: api.Team) -> Cell:
    if (usage := cluster.response(_usage_of(team))) is None:
        return ""
    used, most = (cast(Mapping[str, int], item)[resource.key] for item in (usage["Usage"], team["Spec"]["Quota"]))
    text = resource.show(used) + (f" / {resource.show(most)}" if most else "")
    return cell(text, tone="busy" if 0 < most <= used else "")


def _usage_of(team: api.Team) -> ApiPath[api.TeamUsage]:
    return ApiPath(f"{_TEAMS}/{team['ID']}/usage")
