"""The table of `migrate status`."""

from pyswarm.client.migration.copies import is_outdated
from pyswarm.client.migration.handover import is_idle
from pyswarm.client.migration.mounts import written_by
from pyswarm.client.migration.state import ClusterState, Phase, State, stack_of
from pyswarm.client.migration.tasks import is_live, running_tasks

HEADINGS = ("STACK", "SERVICE", "SWARM", "PYSWARM", "STATE", "NEXT")
_NEXT = {
    Phase.NOT_COPIED: "migrate copy",
    Phase.COPIED: "migrate move {stack}",
    Phase.IN_BOTH: "migrate move or back {stack}",
    Phase.IN_NEITHER: "migrate move or back {stack}",
    Phase.MOVED: "",
    Phase.REMOVED: "service rm {name}",
}


def status_rows(state: State) -> list[tuple[str, ...]]:
    """Return a row for each of Swarm's services, and for each stopped copy whose original is gone."""
    removed = {name: item for name, item in state.own.services.items() if state.phase(name) is Phase.REMOVED}
    rows: list[tuple[str, ...]] = []
    for name, service in {**state.swarm.services, **removed}.items():
        stack = stack_of(service)
        text, step = _state_and_next_step(state, stack, name)
        rows.append((stack, name, _running(state.swarm, name), _running(state.own, name), text, step))
    return sorted(rows)


def _state_and_next_step(state: State, stack: str, name: str) -> tuple[str, str]:
    phase = state.phase(name)
    if is_outdated(state, name):
        return "changed in Swarm", _NEXT[Phase.NOT_COPIED]
    if phase is Phase.COPIED and is_idle(state, name):
        return "copied, stays stopped", ""
    if phase is Phase.IN_BOTH and _has_two_writers(state, name):
        return "WRITES DATA IN BOTH", f"scale {name} to 0 in one cluster, now"
    step = _NEXT[phase].format(stack=stack, name=name)
    if phase is Phase.IN_NEITHER and any(map(is_live, state.swarm.tasks_of(name))):
        return "stopping", step
    return str(phase), step


def _has_two_writers(state: State, name: str) -> bool:
    return all(written_by(cluster.services[name]["Spec"]) and running_tasks(cluster, name) for cluster in state)


def _running(cluster: ClusterState, name: str) -> str:
    if name not in cluster.services:
        return "-"
    return str(sum(task["Status"]["State"] == "running" for task in cluster.tasks_of(name)))
