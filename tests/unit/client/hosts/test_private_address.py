import pytest

from pyswarm.client.hosts.membership import hides_public_address


@pytest.mark.parametrize(
    ("advertised", "ssh_client", "expected"),
    [
        ("172.31.5.9", "93.184.216.34", True),
        ("172.31.5.9", "2a01:4f8::1", True),
        ("93.184.216.35", "93.184.216.34", False),
        ("192.168.1.5", "192.168.1.2", False),
        ("node.example.com", "93.184.216.34", False),
        ("172.31.5.9", "", False),
    ],
)
def test_private_address_is_noted_only_if_ssh_has_come_from_the_internet(advertised, ssh_client, expected):
    assert hides_public_address(advertised, ssh_client) == expected
