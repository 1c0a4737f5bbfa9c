"""The veth link between a host and the network namespace of its DNS server.

The relay creates the link, and the daemon's rules send the containers' queries through it.
"""

DNS_LINK = "pyswarm-dns"
"""The name of the host's end."""
DNS_MAC = "02:70:73:77:00:35"
"""The MAC address of both ends."""
