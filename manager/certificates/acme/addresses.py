"""Decides from test requests whether a name's addresses lead to this cluster."""

from collections.abc import Collection, Mapping
from enum import Enum
from ipaddress import ip_address

from manager.certificates.acme.failure import Cause, Failure


class Response(Enum):
    """The result of a request for a challenge to port 80 of an address."""

    ROUTER = "the router responds"
    OTHER = "another server responds on port 80"
    NONE = "nothing responds on port 80"
    NO_ROUTE = "the leader has no route to it"


def check_records(name: str, addresses: Collection[str], must_be_public: bool) -> None:
    """Raise Failure if the authority cannot use the name's addresses."""
    if not addresses:
        raise Failure(Cause.CHECK, f"{name} has no A or AAAA record in DNS: add one with a public address of a node")
    if must_be_public and not any(ip_address(address).is_global for address in addresses):
        raise Failure(
            Cause.CHECK,
            f"DNS gives {name} only private addresses ({', '.join(addresses)}), which Let's Encrypt cannot reach: "
            "use a public address, or DNS-01. If public DNS has other records, name a public resolver with "
            "`pyswarm router update --acme-resolver ADDRESS`",
        )


def check_responses(name: str, responses: Mapping[str, Response], nodes: Collection[str]) -> None:
    """Raise Failure unless the name leads to the routers. `nodes` has the addresses of the cluster's nodes."""
    working = {address for address, response in responses.items() if response is Response.ROUTER}
    for address, response in responses.items():
        if response is Response.ROUTER:
            continue
        if working and response is not Response.OTHER and address in nodes:
            continue  # a node that is off must not stop renewals
        if working and response is Response.NO_ROUTE and ":" in address and working.isdisjoint(nodes):
            continue  # a load balancer can have IPv6 although the nodes have none
        record = f"the {'AAAA' if ':' in address else 'A'} record of {name} is {address}"
        if address in nodes:
            raise Failure(
                Cause.CHECK,
                f"{record}, which is a node, but {response.value}: check the node and its firewall. If the router "
                "has another HTTP port, forward /.well-known/acme-challenge/ to it",
            )
        raise Failure(
            Cause.CHECK,
            f"{record}, but {response.value}: point the record to a node, or remove it. If the address leads to the "
            f"cluster only from outside, run `pyswarm router update --acme-public-address {address}`",
        )
