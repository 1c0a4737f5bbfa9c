"""What a node concludes from the probes that it receives, and what `join` and `node add` print."""

import pytest

from core.model import NetworkPeer
from core.model.network import DataPathState
from pyswarm.client.data_path import data_path_warnings
from worker.network.data_path import FIRST_TIMEOUT, TIMEOUT, DataPath, Direction, Link, judge

M1 = NetworkPeer("id-probes", node_id="id", node_addr="10.0.0.1", probed_host="m1")


def result(link: Link) -> DataPath:
    return judge({M1: link}, "w1", 4799)


def test_check_ends_when_both_directions_are_known() -> None:
    heard = Link().after(1, Direction.UNKNOWN)
    assert result(Link()) == result(heard) == DataPath(DataPathState.CHECKING)
    assert result(heard.after(1, Direction.OPEN)) == DataPath(DataPathState.CHECKED)
    assert judge({}, "w1", 4799) == DataPath(DataPathState.UNCHECKED)


@pytest.mark.parametrize(("start", "timeout"), [(Link(), FIRST_TIMEOUT), (Link().after(1, Direction.OPEN), TIMEOUT)])
def test_silence_is_reported_until_a_probe_arrives(start: Link, timeout: float) -> None:
    waiting = start.after(timeout - 1, None)
    assert result(waiting).problems == ()
    closed = waiting.after(1, None)
    (problem,) = result(closed).problems
    assert problem.message.startswith("packets from m1 (10.0.0.1) do not reach UDP port 4799 of w1, so ")
    assert (result(closed).state, result(closed).blocked) == (DataPathState.CHECKED, 1)
    assert result(closed.after(1, Direction.OPEN)) == DataPath(DataPathState.CHECKED)


def test_complaint_of_a_partner_counts_only_after_this_node_has_sent_for_a_while() -> None:
    new = Link().after(1, Direction.CLOSED)
    assert result(new) == DataPath(DataPathState.CHECKING)
    (problem,) = result(new.after(FIRST_TIMEOUT, Direction.CLOSED)).problems
    assert problem.message.startswith("packets from w1 do not reach UDP port 4799 of m1 (10.0.0.1), so ")


def test_client_waits_for_the_result_and_says_if_there_is_none() -> None:
    def warnings(*results: tuple[str, list[str]]) -> list[str]:
        responses = ({"DataPath": {"State": state, "Problems": problems}} for state, problems in results)
        return data_path_warnings(lambda: next(responses))

    assert warnings(("checking", []), ("checked", ["closed"])) == ["closed"]
    assert warnings(("checked", [])) == data_path_warnings(lambda: {"NodeID": "older"}) == []
    assert "could not be checked" in warnings(("unchecked", []))[0]
