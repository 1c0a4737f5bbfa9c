"""Findings about plain networks between public addresses, and about their conversion."""

from collections.abc import Iterator

from core.model.node_addresses import is_public
from core.model.tunnels import ENCRYPT_COMMAND, PLAIN_IN_PUBLIC
from manager.finding import CLUSTER, Code, Finding, Severity
from manager.rules.encryption import is_convertible
from manager.rules.node_addresses import data_path_of
from manager.state.store import View


def plain_in_public(view: View) -> Iterator[Finding]:
    """Yield the risk of plain networks. One that has the option encrypted=false is the user's choice."""
    addresses = [data_path_of(node) for node in view.nodes()]
    if len(addresses) > 1 and any(map(is_public, addresses)) and any(map(is_convertible, view.networks())):
        yield Finding(Code.ENCRYPTION, Severity.WARNING, PLAIN_IN_PUBLIC, "encrypt them", command=ENCRYPT_COMMAND)


def of_conversion(view: View) -> Iterator[Finding]:
    conversion = view.cluster.conversion if view.cluster is not None else None
    if conversion is not None and conversion.awaited:
        yield Finding(
            Code.ENCRYPTION,
            Severity.WARNING,
            f"the encryption of the networks waits for {', '.join(conversion.awaited)}, and plain packets may pass",
            "repair these nodes, or remove them with `pyswarm node rm`. To follow it",
            command=ENCRYPT_COMMAND,
            subject=CLUSTER,
        )
