"""The lab's links have the delay, the loss and the NAT that a test asks for."""

import socket
import time
from collections.abc import Iterator
from contextlib import suppress

import pytest

from pyswarm.tools.dev import Host
from tests.support.lab.cluster import CONFIG, new_hosts
from tests.support.lab.links import THIS_MACHINE, far_away, put_behind_nat

pytestmark = [pytest.mark.lab, pytest.mark.nightly]
_ADDRESS = str(CONFIG.subnet[1])


@pytest.fixture
def host() -> Iterator[Host]:
    with new_hosts(1, 0, native=["m1"]) as cluster:
        yield cluster.host("m1")


def seconds_until_refused(host: Host) -> float:
    began = time.monotonic()
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((host.address, 9), 30)
    return time.monotonic() - began


def senders_of_datagrams(host: Host, count: int) -> list[str]:
    """Let the host send datagrams to this machine, and return the source address of each that arrives."""
    senders = []
    with socket.socket(type=socket.SOCK_DGRAM) as receiver, suppress(TimeoutError):
        receiver.bind((_ADDRESS, 0))
        receiver.settimeout(2)
        target = f"/dev/udp/{_ADDRESS}/{receiver.getsockname()[1]}"
        host.run("bash", "-c", f"for i in $(seq {count}); do echo > {target}; done")
        while True:
            senders.append(receiver.recvfrom(1)[1][0])
    return senders


def test_delays_of_two_links_add_up(host: Host) -> None:
    with far_away(host.name, 200), far_away(THIS_MACHINE, 100):
        assert min(seconds_until_refused(host) for _ in range(3)) >= 0.3
    assert senders_of_datagrams(host, 1)


def test_share_of_the_packets_is_lost_until_the_block_ends(host: Host) -> None:
    assert len(senders_of_datagrams(host, 200)) == 200
    with far_away(host.name, 0, loss=0.5):
        assert 50 < len(senders_of_datagrams(host, 200)) < 150
    assert len(senders_of_datagrams(host, 200)) == 200


def test_far_host_behind_a_nat_sends_from_the_routers_address(host: Host) -> None:
    put_behind_nat(host)
    with far_away(host.name, 160):
        assert host.address not in host.run("ip", "address").stdout.decode()
        assert senders_of_datagrams(host, 1) == [host.address]
