"""Grouping of client addresses for limits on connections and requests."""

import ipaddress


def source_of_address(text: str) -> str:
    """Return the IPv4 address or the IPv6 /64 network of a client. Text that is not an address is returned unchanged.

    A client usually controls a whole /64 network, so the network counts as one source.
    """
    try:
        address = ipaddress.ip_address(text.partition("%")[0])
    except ValueError:
        return text
    if isinstance(address, ipaddress.IPv4Address):
        return str(address)
    if address.ipv4_mapped is not None:
        return str(address.ipv4_mapped)
    return str(ipaddress.ip_network((address, 64), strict=False))
