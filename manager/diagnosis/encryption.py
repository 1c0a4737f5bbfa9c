"""Findings about the conversion of plain networks."""

from collections.abc import Iterator

from core.model.tunnels import DECLINE_COMMAND, ENCRYPT_COMMAND
from manager.finding import CLUSTER, Code, Finding, Severity
from manager.state.store import View


def of_conversion(view: View) -> Iterator[Finding]:
    conversion = view.cluster.conversion if view.cluster is not None else None
    if conversion is None:
        return
    if conversion.error:
        yield Finding(
            Code.ENCRYPTION,
            Severity.ERROR,
            f"the networks are not encrypted yet: {'; '.join(conversion.error.splitlines())}",
            f"the cluster encrypts them as soon as all nodes can take part, unless you run `{DECLINE_COMMAND}`",
            subject=CLUSTER,
        )
    elif conversion.awaited:
        yield Finding(
            Code.ENCRYPTION,
            Severity.WARNING,
            f"the encryption of the networks waits for {', '.join(conversion.awaited)}, and plain packets may pass",
            "repair these nodes, or remove them with `pyswarm node rm`. To follow it",
            command=ENCRYPT_COMMAND,
            subject=CLUSTER,
        )
