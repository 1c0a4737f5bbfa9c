"""The cluster's feature level."""

from core.errors import PyswarmError
from core.levels import FIRST, LEVEL
from manager.state.store.view import View


class TooNew(PyswarmError):
    """A user's change needs a higher feature level than the cluster has."""

    def __init__(self, what: str, since: int) -> None:
        super().__init__(f"{what} needs feature level {since}")
        self.what = what
        self.since = since


def level_of(view: View) -> int:
    """Return the cluster's feature level (core.levels). Before the cluster exists, return the level of this version."""
    return LEVEL if view.cluster is None else max(FIRST, view.cluster.level)
