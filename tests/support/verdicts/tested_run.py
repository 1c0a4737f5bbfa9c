"""A release of the scoreboard whose stack has a smoke test. The test visits five pages, like `curl -fL --retry 2`."""

from core.clock import SECOND
from core.model import ServiceSpec, Task, TaskState
from tests.support.memory.site import Site as Cluster
from tests.support.memory.site_specs import smoke
from tests.support.verdicts.run import SWITCH, Run, with_redirects
from tests.support.verdicts.sites import Response, Version, Visit

BAD = (
    "500 everywhere",
    "404 everywhere",
    "endless redirects",
    "hangs except on the front page",
    "500 on one path",
    "endless redirect on one path",
    "hangs on one path",
)
GOOD = ("changes nothing", "moves a page", "has cold caches", "meets a crawler", "renames assets", "begins long polls")
"""These kinds leave the five pages working, and the others break at least one."""
_DURATION = 2
_RETRY_DELAYS = (0, 1, 3)


class RunWithTest(Run):
    def __init__(self, kind: str, rate: float, seed: int) -> None:
        super().__init__(kind, rate, seed)
        self._new = self._change.new
        self._visited_at: list[float] = []
        self._change = self._change._replace(new=self._serve_visitor)

    def visits_until(self, second: int) -> int:
        """Return how many requests of visitors the new version has got."""
        return sum(at < second for at in self._visited_at)

    def _serve_visitor(self, path: str, at: float) -> Response:
        self._visited_at.append(at)
        return self._new(path, at)

    def _specs(self, image: str) -> list[ServiceSpec]:
        return [*super()._specs(image), smoke(f"m:{_DURATION}")]

    def _run_tasks(self, cluster: Cluster) -> None:
        for test in cluster.running(cluster.named("smoke").id):
            if cluster.now - test.status.started_at >= _DURATION * SECOND and not self._passes(cluster, test):
                cluster.report(test.id, TaskState.FAILED, exit_code=22)
        super()._run_tasks(cluster)

    def _passes(self, cluster: Cluster, test: Task) -> bool:
        version = self._site.respond if "old:1" in cluster.reached_by(test, "web") else self._new
        at = max(0, cluster.now / SECOND - SWITCH)
        pages = (page.replace("ID", "100") for page in self._site.pages[:5])
        return all(any(_gets(Visit(at + delay, page), version) for delay in _RETRY_DELAYS) for page in pages)


def _gets(visit: Visit, version: Version) -> bool:
    *_, last = with_redirects(visit, version)
    return last.is_answered and last.response.status == 200
