"""Decides from test requests whether a name's addresses lead to this cluster."""

from collections.abc import Collection, Mapping
from enum import Enum
from ipaddress import ip_address
from typing import NamedTuple

from core.settings.routes import CHALLENGE_PATH
from manager.routing.certificates.acme.failure import Cause, Failure


class Response(Enum):
    """The result of a request for a challenge to port 80 of an address."""

    ROUTER = "the router responds"
    OTHER = "another server responds on port 80"
    REDIRECT = "port 80 redirects, and the router does not respond there"
    NONE = "nothing responds on port 80"
    NO_ROUTE = "the leader has no route to it"


class Probe(NamedTuple):
    response: Response
    seen: str = ""
    """The statuses and redirects of a wrong response."""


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


def check_responses(name: str, probes: Mapping[str, Probe], nodes: Collection[str]) -> None:
    """Raise Failure unless an address leads to the routers, and none to another server.

    An address without any response may belong to a node that is off. `nodes` has the addresses that nodes advertise.
    """
    responses = {probe.response for probe in probes.values()}
    wrong = {Response.OTHER, Response.REDIRECT}
    if responses.isdisjoint({Response.ROUTER, *wrong}):
        wrong = responses
    for address, (response, seen) in probes.items():
        if response not in wrong:
            continue
        advice = (
            "point the record to a node, or remove it. If the address leads to the cluster only from outside, run "
            f"`pyswarm router update --acme-public-address {address}`; if it changes, use --no-acme-dns-check"
        )
        if response is Response.REDIRECT:
            advice = (
                f"if this is your CDN or load balancer, let it forward {CHALLENGE_PATH}/ without a redirect, or use "
                "DNS-01; otherwise point the record to a node"
            )
        elif address in nodes:
            advice = f"check the node and its firewall. If the router has another port, forward {CHALLENGE_PATH}/ to it"
        record = f"the {'AAAA' if ':' in address else 'A'} record of {name} is {address}"
        node, seen = "which is a node, " if address in nodes else "", seen and f" ({seen})"
        raise Failure(Cause.CHECK, f"{record}, {node}but {response.value}{seen}: {advice}")
