"""Warnings if the failure of one more manager would lose the quorum."""

import pytest

from core.model import ManagerStatus, Node, Reachability
from pyswarm.daemon.api.handlers.system import quorum_warnings


def nodes(managers: int, reachable: int) -> list[Node]:
    state = {True: Reachability.REACHABLE, False: Reachability.UNREACHABLE}
    made = [Node(f"m{n}", manager=ManagerStatus(reachability=state[n < reachable])) for n in range(managers)]
    return [*made, Node("worker")]


@pytest.mark.parametrize(("managers", "reachable"), [(3, 3), (4, 4), (5, 5), (5, 4)])
def test_no_warning_if_the_quorum_survives_one_more_failure(managers: int, reachable: int) -> None:
    assert quorum_warnings(nodes(managers, reachable)) == []


@pytest.mark.parametrize(("managers", "reachable"), [(3, 2), (4, 3), (5, 3)])
def test_warning_if_one_more_failure_would_lose_the_quorum(managers: int, reachable: int) -> None:
    (warning,) = quorum_warnings(nodes(managers, reachable))
    assert f"{reachable} of {managers} managers can be reached: one more failure stops all changes" in warning
    assert "`pyswarm status`" in warning


@pytest.mark.parametrize("managers", [0, 1])
def test_no_warning_for_fewer_than_two_managers(managers: int) -> None:
    assert quorum_warnings(nodes(managers, managers)) == []


def test_two_managers_cause_a_warning() -> None:
    (warning,) = quorum_warnings(nodes(2, 2))
    assert "Add a third, or demote one" in warning
