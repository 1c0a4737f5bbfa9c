"""The team `blog`, with limits, the deployer `ana`, and a stack with releases."""

import json
from typing import Any

from tests.support.lab.cluster import Cluster, accepts
from tests.support.lab.installations import Command
from tests.support.lab.shop import script
from tests.support.waiting import wait_for

KEEP_RELEASES = ("--release-policy", "safe", "--release-history", "20")
"""Settings of the cluster, with which the first releases can still be restored at the end of a test."""
_DEPLOY = ("stack", "deploy", "--resolve-image=never", "-c", "-", "blog")
_GATEWAY_PORT = 2376


def create_team(admin: Command) -> str:
    """Enable the gateway, create the team and its deployer, and return her invitation."""
    admin.run("gateway", "enable", "ops.test", "--no-terminal")
    admin.run("team", "create", "blog", "--max-tasks", "3")
    return admin.run("user", "add", "ana", "--grant", "deployer:blog")


def wait_for_gateway(cluster: Cluster, manager: str) -> None:
    address = cluster.host(manager).address
    wait_for(f"the gateway of {manager} listens", lambda: accepts(address, _GATEWAY_PORT))


def deploy_two_releases(ana: Command) -> None:
    """Create the releases 1 and 2. Each has its number in the variable RELEASE."""
    for number in (1, 2):
        ana.run(*_DEPLOY, stdin=_compose_file(environment={"RELEASE": number}))


def stored_team(cluster: Cluster, manager: str) -> dict[str, Any]:
    api = cluster.api(manager)
    releases = api.get("/pyswarm/stacks/blog/releases")
    return {
        "team": api.get("/pyswarm/teams/blog")["Spec"],
        "user": api.get("/pyswarm/users/ana")["Spec"],
        "releases": {release["ID"]: release["State"] for release in releases},
    }


def check_rollback(ana: Command, number: int) -> None:
    """Return to the release 1 or 2. Check that it runs, and that the list has one more release."""
    earlier = _release_numbers(ana)
    assert earlier[-2:] == [2, 1]
    ana.run("stack", "rollback", "blog", str(number))
    assert ana.run("exec", "blog_web", "sh", "-c", "echo $RELEASE") == f"{number}\n"
    assert _release_numbers(ana) == [earlier[0] + 1, *earlier]


def check_limits(ana: Command) -> None:
    """Check the team's quota and policy, and the deployer's role."""
    assert "exceeds the quota of team blog" in ana.refusal("service", "scale", "--detach", "blog_web=4")
    assert "cap:NET_ADMIN" in ana.refusal(*_DEPLOY, stdin=_compose_file(cap_add=["NET_ADMIN"]))
    assert "only admins may" in ana.refusal("team", "update", "blog", "--max-tasks", "4")


def _release_numbers(ana: Command) -> list[int]:
    return [int(line) for line in ana.run("stack", "releases", "--quiet", "blog").splitlines()]


def _compose_file(**keys: Any) -> str:
    deploy = {
        "placement": {"constraints": ["node.hostname!=m1"]},
        "update_config": {"monitor": "100ms"},
        "rollback_config": {"monitor": "100ms"},
    }
    web = script("exec sleep 1d", stop_grace_period="0s", deploy=deploy, **keys)
    return json.dumps({"services": {"web": web}})
