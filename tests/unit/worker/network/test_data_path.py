"""What a node concludes from the probes that it receives, and what `join` and `node add` print."""

from dataclasses import replace

import pytest

from core.model import NetworkPeer
from core.model.network import DataPathState
from core.model.status import ReportCode
from pyswarm.client.data_path import data_path_warnings
from worker.network.data_path import FIRST_TIMEOUT, PERIOD, TIMEOUT, DataPath, Direction, Link, Probe, judge

M1 = NetworkPeer("id-probes", node_id="id", node_addr="10.0.0.1", probed_host="m1")


def result(link: Link) -> DataPath:
    return judge({M1: link}, "w1", 4799)


def test_check_ends_when_both_directions_are_known() -> None:
    heard = Link().after(1, Probe(Direction.UNKNOWN))
    assert result(Link()) == result(heard) == DataPath(DataPathState.CHECKING)
    assert result(heard.after(1, Probe(Direction.OPEN))) == DataPath(DataPathState.CHECKED)
    assert judge({}, "w1", 4799) == DataPath(DataPathState.UNCHECKED)


@pytest.mark.parametrize(
    ("start", "timeout"), [(Link(), FIRST_TIMEOUT), (Link().after(1, Probe(Direction.OPEN)), TIMEOUT)]
)
def test_silence_is_reported_until_a_probe_arrives(start: Link, timeout: float) -> None:
    waiting = start.after(timeout - 1)
    assert result(waiting).problems == ()
    closed = waiting.after(1)
    (problem,) = result(closed).problems
    assert problem.message.startswith("packets from m1 (10.0.0.1) do not reach UDP port 4799 of w1, so ")
    assert (result(closed).state, result(closed).blocked) == (DataPathState.CHECKED, 1)
    assert result(closed.after(1, Probe(Direction.OPEN))) == DataPath(DataPathState.CHECKED)


def test_complaint_of_a_partner_counts_only_after_this_node_has_sent_for_a_while() -> None:
    new = Link().after(1, Probe(Direction.CLOSED))
    assert result(new) == DataPath(DataPathState.CHECKING)
    (problem,) = result(new.after(FIRST_TIMEOUT, Probe(Direction.CLOSED))).problems
    assert problem.message.startswith("packets from w1 do not reach UDP port 4799 of m1 (10.0.0.1), so ")


def exchanged(links: tuple[Link, Link], rounds: int, limit: int, mtu: int = 1450) -> tuple[Link, Link]:
    """Return both ends of a link. Only `limit` bytes reach the first, which has the `mtu`."""
    first, second = links
    for _ in range(rounds):
        first = first.after(PERIOD, *(Probe.parse(sent) for sent in second.next_probes(1450) if len(sent) <= limit))
        second = second.after(PERIOD, *map(Probe.parse, first.next_probes(mtu)))
    return first, second


def test_both_ends_report_lost_large_packets_until_one_arrives() -> None:
    links = exchanged((Link(), Link()), 8, limit=1449)
    assert not any(result(link).problems for link in links)
    links = exchanged(links, 4, limit=1449)
    for link in links:
        (problem,) = result(link).problems
        assert (problem.code, problem.ids) == (ReportCode.LARGE_PACKETS, ())
        assert problem.message.startswith("large packets (MTU 1450) are lost between w1 and m1 (10.0.0.1), so ")
    repaired = exchanged(links, 1, limit=1450)
    assert not any(result(link).problems for link in repaired)
    (problem,) = judge({M1: links[0], replace(M1, node_id="other"): repaired[0]}, "w1", 4799).problems
    assert problem.ids == ("id",)


def test_smaller_interface_and_silence_are_no_loss_of_large_packets() -> None:
    links = exchanged((Link(), Link()), 50, limit=1350, mtu=1350)
    assert not any(link.loses_large for link in (*links, *exchanged(links, 20, limit=0)))


def test_partner_of_an_earlier_version_needs_only_the_first_byte() -> None:
    link = Link().after(100, Probe.parse(bytes([Direction.OPEN])))
    assert result(link) == DataPath(DataPathState.CHECKED)
    assert [content[0] for content in link.next_probes(1450)] == [Direction.OPEN]


def test_client_waits_for_the_result_and_says_if_there_is_none() -> None:
    def warnings(*results: tuple[str, list[str]]) -> list[str]:
        responses = ({"DataPath": {"State": state, "Problems": problems}} for state, problems in results)
        return data_path_warnings(lambda: next(responses))

    assert warnings(("checking", []), ("checked", ["closed"])) == ["closed"]
    assert warnings(("checked", [])) == data_path_warnings(lambda: {"NodeID": "older"}) == []
    assert "could not be checked" in warnings(("unchecked", []))[0]
