"""Published ports for simulated nodes."""

from core.model import IngressAck, IngressState


class NoPublishedPorts:
    """Acknowledges every state without applying it."""

    async def apply(self, state: IngressState) -> IngressAck:
        return IngressAck(version=state.version)
