"""Keeps a container's default routes out of its internal networks, and in the ingress network if that comes first.

The engine does not know which networks are internal, and prefers a network with IPv6 for the default routes. Only
since version 28 can a client override this choice, and only for IPv4.
"""

from collections.abc import Sequence

from core.errors import FailedPrecondition
from core.programs import run_program
from worker.network import Attachment
from worker.network.namespace import call_inside


def corrections(attachments: Sequence[Attachment]) -> list[str]:
    """Return the commands that correct the default routes of a container in these networks, in their usual order."""
    external = [attachment for attachment in attachments if not attachment.internal]
    if not external:
        return []
    first = f"ip route replace default via {external[0].nameserver}"
    if any(map(_has_ipv6, attachments)) and not any(map(_has_ipv6, external)):
        return [first, "ip -6 route flush exact ::/0"]
    return [first] if external[0].ingress and len(external) > 1 else []


def run_inside(pid: int, commands: Sequence[str]) -> None:
    """Run the commands in the network namespace of a container's process. Raises FailedPrecondition."""

    def run() -> None:
        for command in commands:
            done = run_program(command.split())
            if done.returncode:
                raise FailedPrecondition(f"`{command}` failed: {done.stderr.strip()}")

    call_inside(pid, run)


def _has_ipv6(attachment: Attachment) -> bool:
    return any(":" in address for address in attachment.addresses)
