"""Takes the clients from outliers and from unusable tasks, in all routes of one HAProxy worker."""

from collections.abc import Collection, Iterator, Mapping

from worker.router import runtime_api
from worker.router.counters import Row
from worker.router.layout import Layout, task_of
from worker.router.outliers import Outliers, Reading


class Avoidance:
    """A server of weight 0 keeps its sticky clients. So one client's errors cannot end the sessions of the others."""

    def __init__(self) -> None:
        self.unusable: frozenset[str] = frozenset()
        """The ids of the tasks that this node does not reach, or that have ended."""
        self._marked: set[tuple[int, str]] = set()
        """Their servers that are marked as down."""
        self._layout: Layout | None = None
        self._routes: dict[int, Outliers] = {}
        self._troubled: set[int] = set()
        """The backends that need a look even without requests."""
        self._avoided: set[tuple[int, str]] = set()

    def commands(
        self, layout: Layout, rows: Mapping[tuple[int, str], Row], active: Collection[int], now: float
    ) -> list[str]:
        """Compare the servers, and return the commands that avoid or restore them. `active` backends have new rows."""
        due = self._troubled.union(active) & layout.compared.keys()
        if layout is not self._layout:
            self._layout = layout
            self._routes = {number: self._routes.get(number) or Outliers() for number in layout.compared}
            due = set(layout.compared)
        for number in due:
            own = {name: rows.get((number, name), Row()) for name in layout.compared[number]}
            readings = {name: Reading(row.tally, row.in_flight) for name, row in own.items() if not row.is_down}
            self._routes[number].observe(readings, now)
        self._troubled = {number for number in due if not self._routes[number].is_calm}
        avoided = {(number, name) for number in self._troubled for name in self._routes[number].avoided}
        weights = {key: layout.servers[key].weight for key in self._avoided - avoided if key in layout.servers}
        weights |= dict.fromkeys(avoided - self._avoided, 0)
        self._avoided = avoided
        commands = [runtime_api.weight_command(key, weight) for key, weight in weights.items()]
        return commands + self._marking_commands(layout, rows)

    def _marking_commands(self, layout: Layout, rows: Mapping[tuple[int, str], Row]) -> list[str]:
        """Mark the servers of unusable tasks as down, unless their backend has no other server.

        HAProxy's own checks undo this, so a task returns even if the daemon has stopped meanwhile.
        """
        if not self.unusable and not self._marked:
            return []
        unusable = {key for key in layout.servers if task_of(key[1]) in self.unusable}
        others = (key for key, server in layout.servers.items() if server.weight and key not in unusable)
        served = {key[0] for key in others if key in self._marked or not rows.get(key, Row()).is_down}
        marked = {key for key in unusable if key[0] in served}
        restored = (self._marked - marked) & layout.servers.keys()
        self._marked = marked
        commands = [runtime_api.health_command(key, is_up=True) for key in restored]
        return commands + [runtime_api.health_command(key, is_up=False) for key in marked]

    def task_ids(self) -> Iterator[str]:
        """Yield the outliers to report."""
        return (task_of(name) for number in self._troubled for name in self._routes[number].confirmed)
