"""Receives the kernel's events about changes of nftables, which include the changes of iptables-nft."""

from core.linux.host_changes import TableChange
from core.linux.netlink import NETFILTER, Subscription, first_text

_NFTABLES_GROUP = 1 << 6
"""The bit of the group NFNLGRP_NFTABLES."""
_NEW_GENERATION = 15
"""The message that ends a transaction. All other messages begin with the name of a table."""
_FAMILIES = {1: "inet", 2: "ip", 3: "arp", 5: "netdev", 7: "bridge", 10: "ip6"}
_NAME_OFFSET = 4


class FilterEvents(Subscription):
    def __init__(self) -> None:
        super().__init__(NETFILTER, _NFTABLES_GROUP)

    def changes(self) -> frozenset[TableChange]:
        """Return the changes since the last call."""
        return frozenset(
            TableChange(f"{_FAMILIES.get(body[0], '')} {first_text(body[_NAME_OFFSET:])}", sender)
            for kind, _, sender, body in self.messages()
            if kind & 0xFF != _NEW_GENERATION
        )
