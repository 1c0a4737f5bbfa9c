"""A compose file in which some images exist only for amd64."""

from random import Random

from tests.support.cluster_sim.mixed.project import Project
from tests.support.cluster_sim.mixed.specs import AMD64, PLATFORMS


class UnevenProject(Project):
    CONSTRAINTS = ("node.labels.disk==ssd",)
    """All nodes may be managers."""
    GLOBAL_CHANCE = 0.25

    def __init__(self, rng: Random) -> None:
        super().__init__(rng)
        for key, service in self.services.items():
            fits_anywhere = key in ("api", "worker", "agent") and "resources" not in service["deploy"]
            if fits_anywhere and self._has(key, "only for amd64", 0.5):
                service["platform"] = PLATFORMS[AMD64]
