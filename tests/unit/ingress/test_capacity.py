"""The limits on connections that are not authenticated yet."""

import pytest

from core.transport.client_addresses import source_of_address
from ingress.io.capacity import SourceCapacity


def test_one_source_cannot_use_the_whole_limit() -> None:
    handshakes = SourceCapacity(limit=4, per_source=3)
    assert [handshakes.admit("a") for _ in range(5)] == [True, True, True, False, False]
    assert not handshakes.full
    assert handshakes.admit("b")
    assert handshakes.full
    handshakes.release("a")
    assert not handshakes.full
    assert handshakes.admit("a")


@pytest.mark.parametrize(
    ("address", "source"),
    [
        ("192.0.2.1", "192.0.2.1"),
        ("::ffff:192.0.2.1", "192.0.2.1"),
        ("2001:db8::1:2:3:4", "2001:db8::/64"),
        ("fe80::1%eth0", "fe80::/64"),
        ("nonsense", "nonsense"),
    ],
)
def test_source_is_an_ipv4_address_or_an_ipv6_network(address: str, source: str) -> None:
    assert source_of_address(address) == source
