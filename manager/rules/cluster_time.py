"""The cluster's time, which the controllers get as `now`. `manager.server.timekeeping` keeps it."""

from core.model import ClusterTime
from manager.state.store import View

_UNCHANGED = ClusterTime()


def time_of_cluster(view: View) -> ClusterTime:
    return (view.cluster and view.cluster.time) or _UNCHANGED


def cluster_time(view: View, steady: int) -> int:
    """Return the cluster's time for a time of the leader's steady clock."""
    return steady + time_of_cluster(view).offset


def deletion_time(view: View, since: int, lifetime: int) -> int:
    """Return when to delete something that stays for `lifetime` after the stored time `since`.

    The downtime before a cold start counts only once the clock is trusted, because the manager may have booted with a
    clock that is ahead.
    """
    time, end = time_of_cluster(view), since + lifetime
    if since >= time.resumed_at:
        return end
    return max(end, min(end + time.downtime, time.trusted_at))
