"""The options of a network's driver."""

from collections.abc import Mapping

ENCRYPTED = "encrypted"
"""The network option that encrypts the packets between nodes."""
MTU = "com.docker.network.driver.mtu"
"""The network option that sets the MTU in bytes."""
LAN_DRIVERS = ("macvlan", "ipvlan")
NO_LAN_ADDRESSES = (
    "tasks cannot have their own addresses in the hosts' LAN: publish their ports, or use the host's network. See "
    "docs/reference/networks.md#addresses-in-the-lan"
)


def is_encrypted(options: Mapping[str, str]) -> bool:
    return ENCRYPTED in options and encryption_of(options[ENCRYPTED]) is not False


def encryption_of(value: str) -> bool | None:
    """Return whether `value` enables the option `encrypted`; None for an unknown value."""
    return {"0": False, "false": False, **dict.fromkeys(("", "1", "true", "yes", "on"), True)}.get(value.lower())
