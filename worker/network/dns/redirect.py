"""Redirects a container's DNS queries to the DNS server of its networks.

A container's list of DNS servers is set when the container is created. So the list lacks the DNS servers of networks
that the container joins later.
"""

from core.linux.nftables import Nftables
from worker.network.namespace import call_inside

TABLE = "inet pyswarm_names"
_REMOVAL = f"add table {TABLE}\ndelete table {TABLE}"


def redirection(nameserver: str) -> str:
    """Return commands for the packet filter in the container's network namespace.

    The Docker Engine still answers queries about its own containers. It forwards all other queries through this
    namespace, where these rules redirect them.
    """
    family = "ip6" if ":" in nameserver else "ip"
    return "\n".join(
        (
            _REMOVAL,
            f"add table {TABLE}",
            f"add chain {TABLE} output {{ type nat hook output priority -105; }}",
            f"add chain {TABLE} postrouting {{ type nat hook postrouting priority 95; }}",
            f'add rule {TABLE} output oifname != "lo" meta l4proto {{ tcp, udp }} th dport 53 '
            f"dnat {family} to {nameserver}",
            f"add rule {TABLE} postrouting {family} daddr {nameserver} ct status dnat masquerade",
        )
    )


def redirect_dns(pid: int, nameserver: str) -> None:
    """Redirect the DNS queries of the container with the process `pid`. An empty `nameserver` ends this.

    Raises FailedPrecondition if the process has ended or the kernel refuses the rules.
    """

    def change() -> None:
        filters = Nftables()
        try:
            filters.run(redirection(nameserver) if nameserver else _REMOVAL)
        finally:
            filters.close()

    call_inside(pid, change)
