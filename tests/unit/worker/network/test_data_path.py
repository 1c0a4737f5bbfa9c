"""What a node reports about the probes to its partners, and what `join` and `node add` print."""

from dataclasses import replace
from random import Random

import pytest

from core.model import NetworkPeer
from core.model.network import DataPathState
from core.model.status import ReportCode
from pyswarm.client.data_path import data_path_warnings
from pyswarm.client.errors import OperationFailed
from worker.network.peers.data_path import DataPath, OwnEnd, judge
from worker.network.peers.frames import Frame, Kind
from worker.network.peers.link import FAST_PERIOD, FIRST_TIMEOUT, LARGE_TIMEOUT, PERIOD, TIMEOUT, Link
from worker.network.peers.relay_ports import RelayPortCheck

M1 = NetworkPeer("id-probes", node_id="id", node_addr="10.0.0.1", probed_host="m1")
M2 = replace(M1, node_id="other", probed_host="m2")
OWN = OwnEnd("w1", "10.0.0.2", 4799, 1450)
ENCRYPTED = OWN._replace(port=7948, is_encrypted=True)
SMALL = Frame(Kind.RESPONSE, mtu=1450)
LARGE = SMALL._replace(is_large=True)
COMPLAINT = Frame(Kind.COMPLAINT)
OPEN = Link().after(PERIOD, [SMALL], has_sent_large=False, has_leader=True)


def result(link: Link) -> DataPath:
    return judge({M1: link}, OWN)


def after(link: Link, seconds: float, *frames: Frame, has_leader: bool = True) -> Link:
    """Return the link after `seconds`, in each period of which `frames` have arrived."""
    for _ in range(round(seconds / PERIOD)):
        link = link.after(PERIOD, frames, link.has_responded, has_leader)
    return link


def test_check_ends_with_the_first_response() -> None:
    assert result(Link()) == DataPath(DataPathState.CHECKING)
    assert result(OPEN) == DataPath(DataPathState.CHECKED)
    assert judge({}, OWN) == DataPath(DataPathState.UNCHECKED)


@pytest.mark.parametrize(("start", "timeout"), [(Link(), FIRST_TIMEOUT), (OPEN, TIMEOUT)])
def test_silence_is_reported_until_a_response_arrives(start: Link, timeout: float) -> None:
    waiting = after(start, timeout - 1)
    assert result(waiting).problems == ()
    closed = after(waiting, 1)
    (problem,) = result(closed).problems
    assert problem.message.startswith("packets from m1 (10.0.0.1) do not reach UDP port 4799 of w1, so ")
    assert (result(closed).state, result(closed).blocked) == (DataPathState.CHECKED, 1)
    assert result(after(closed, 1, SMALL, LARGE)) == DataPath(DataPathState.CHECKED)


@pytest.mark.parametrize("start", [Link(), OPEN])
def test_silence_without_a_leader_blames_no_firewall(start: Link) -> None:
    link = after(start, 3600, has_leader=False)
    assert not link.is_reachable
    assert result(after(link, 1)).problems == ()


def test_complaints_of_the_partner_show_the_closed_direction() -> None:
    link = after(Link(), FIRST_TIMEOUT, COMPLAINT)
    (problem,) = result(link).problems
    assert problem.message.startswith("packets from w1 do not reach UDP port 4799 of m1 (10.0.0.1), so ")
    (problem,) = result(after(link, 30)).problems
    assert problem.message.startswith("packets from m1 (10.0.0.1) do not reach")


def test_lost_large_packets_are_reported_until_one_returns() -> None:
    link = after(OPEN, LARGE_TIMEOUT - 1, SMALL)
    assert not result(link).problems
    link = after(link, 1, SMALL)
    (problem,) = result(link).problems
    assert (problem.code, problem.ids) == (ReportCode.LARGE_PACKETS, ())
    assert problem.message.startswith("large packets (MTU 1450) are lost between w1 and m1 (10.0.0.1), so ")
    assert not result(after(link, 1, SMALL, LARGE)).problems
    (problem,) = judge({M1: link, M2: OPEN}, OWN).problems
    assert problem.ids == ("id",)


def test_small_mtu_is_reported_only_if_a_partner_has_a_larger_one() -> None:
    (problem,) = judge({M1: OPEN}, OWN._replace(mtu=1230)).problems
    assert problem.message.startswith("containers on w1 get an MTU of 1230, and those on m1 (10.0.0.1) a larger one")
    assert judge({M1: replace(OPEN, mtu=1230)}, OWN._replace(mtu=1230)).problems == ()


def test_outage_is_neither_heavy_loss_nor_a_loss_of_large_packets() -> None:
    link = after(after(OPEN, 50), 1, SMALL, LARGE)
    assert not result(link).problems


def share_of_reports(loss: float, seconds: int) -> float:
    """Return the share of the time in which a link is reported, if this share of its probes is lost."""
    random = Random(1)
    link = OPEN
    elapsed = reported = 0.0
    while elapsed < seconds:
        period = FAST_PERIOD if link.is_in_doubt else PERIOD
        link = link.after(period, [] if random.random() < loss else [SMALL, LARGE], True, True)
        elapsed += period
        reported += period * (ReportCode.PACKET_LOSS in {problem.code for problem in result(link).problems})
    return reported / elapsed


@pytest.mark.parametrize("loss", [0.3, 0.5, 0.8])
def test_heavy_loss_is_reported(loss: float) -> None:
    assert share_of_reports(loss, 1800) > 0.9


def test_loss_of_a_long_line_is_not_reported() -> None:
    assert share_of_reports(0.06, 3600) == 0  # 3 % in each direction


def test_report_of_heavy_loss_ends_after_the_repair() -> None:
    link = OPEN
    for _ in range(15):
        link = after(after(link, 1), 2, SMALL, LARGE)
    (problem,) = result(link).problems
    assert problem.message.startswith("many packets between w1 and m1 (10.0.0.1) are lost")
    assert not result(after(link, 60, SMALL, LARGE)).problems


def test_encrypted_paths_are_reported_only_if_all_are_closed() -> None:
    closed = after(Link(), FIRST_TIMEOUT)
    assert judge({M1: closed, M2: OPEN}, ENCRYPTED).problems == ()
    (problem,) = judge({M1: closed, M2: closed}, ENCRYPTED).problems
    assert (problem.code, problem.ids) == (ReportCode.DATA_PATH, ())


def test_only_the_node_behind_a_nat_reports_its_paths() -> None:
    closed, at_home = after(Link(), FIRST_TIMEOUT), replace(M2, is_behind_nat=True)
    assert judge({at_home: closed}, OWN).problems == judge({at_home: closed}, ENCRYPTED).problems == ()
    (problem,) = judge({at_home: closed, M1: closed}, ENCRYPTED).problems
    assert problem.message.startswith("packets from m1 (10.0.0.1) do not reach UDP port 7948 of w1")
    assert problem.ids == ()
    for own, partner, remedy in (
        (OWN, M1, "pyswarm update --encrypt-networks"),
        (ENCRYPTED, M1, "open UDP port 7948 on these nodes"),
        (ENCRYPTED, at_home, "through a VPN"),
    ):
        (problem,) = judge({partner: closed}, own._replace(is_behind_nat=True)).problems
        assert problem.message.startswith("w1 is behind a NAT")
        assert remedy in problem.message


def test_join_fails_only_if_the_tunnel_reaches_no_partner() -> None:
    closed = Link(unexplained=FIRST_TIMEOUT)
    assert f"UDP port {ENCRYPTED.port}" in judge({M1: closed, M2: closed}, ENCRYPTED).error
    assert not judge({M1: closed, M2: OPEN}, ENCRYPTED).error
    assert not judge({M1: closed}, OWN).error
    with pytest.raises(OperationFailed, match="no handshake"):
        data_path_warnings(lambda: {"DataPath": {"State": "checked", "Problems": [], "Error": "no handshake"}})


async def test_closed_relay_port_is_reported_after_three_tries_until_it_responds() -> None:
    closed, changes = {"other"}, []

    async def responds(node_id: str, address: str) -> bool:
        return node_id not in closed

    check = RelayPortCheck(lambda: [M1, M2], lambda: changes.append(check.problems), responds)
    for _ in range(2):
        await check.check_all()
    assert changes == []
    await check.check_all()
    closed.clear()
    await check.check_all()
    assert [[(report.code, report.ids) for report in found] for found in changes] == [[("relay-port", ("other",))], []]


def test_client_waits_for_the_result_and_says_if_there_is_none() -> None:
    def warnings(*results: tuple[str, list[str]]) -> list[str]:
        responses = ({"DataPath": {"State": state, "Problems": problems}} for state, problems in results)
        return data_path_warnings(lambda: next(responses))

    assert warnings(("checking", []), ("checked", ["closed"])) == ["closed"]
    assert warnings(("checked", [])) == data_path_warnings(lambda: {"NodeID": "older"}) == []
    assert "could not be checked" in warnings(("unchecked", []))[0]
