"""Decides when a node pulls the image of a task."""

from core.docker.images import is_cluster_image
from core.model import ContainerSpec
from core.settings.run_options import NEVER, pull_interval


class PullPolicy:
    """Remembers the times of pulls, in nanoseconds. After a start of the daemon, each interval counts as elapsed."""

    def __init__(self) -> None:
        self._pulled_at: dict[str, int] = {}

    def is_due(self, spec: ContainerSpec, now: int) -> bool:
        """Return whether to pull the image even if the node has it. An image with a digest cannot change."""
        policy = _policy(spec)
        if policy in ("", NEVER) or "@" in spec.image:
            return False
        last = self._pulled_at.get(spec.image)
        return last is None or now - last >= pull_interval(policy)

    def record(self, spec: ContainerSpec, now: int) -> None:
        self._pulled_at[spec.image] = now


def may_pull(spec: ContainerSpec) -> bool:
    """Return whether to pull a missing image. The cluster's own images can only be pulled."""
    return _policy(spec) != NEVER or is_cluster_image(spec.image)


def _policy(spec: ContainerSpec) -> str:
    return spec.run_options.pull_policy if spec.run_options else ""
