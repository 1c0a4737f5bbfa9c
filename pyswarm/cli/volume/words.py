"""Short texts about the state of a volume. This module does no I/O."""

from pyswarm.cli.client import Json
from pyswarm.cli.words import ago

_NODE_STATES = {"down": "node down", "drain": "node drained", "removed": "node removed", "": "no node"}


def is_active(transfer: Json | None) -> bool:
    """Return whether a move or restore is in progress."""
    return transfer is not None and transfer["Step"] not in ("done", "failed")


def status_of(volume: Json) -> str:
    if not volume["Bound"]:
        return "not bound"
    if volume["Removing"]:
        return "removing"
    if is_active(transfer := volume.get("Transfer")):
        return f"{'moving to' if transfer['Kind'] == 'move' else 'restoring on'} {transfer['Hostname']}"
    if volume["NodeState"] in _NODE_STATES:
        return _NODE_STATES[volume["NodeState"]]
    if volume["Problems"]:
        return "needs attention"
    return "in use" if volume["Services"] else "unused"


def age_of_copy(runs: Json | None, now: float) -> str:
    """Return the age of the newest backup or standby copy. `runs` is the volume's field Backup or Standby."""
    if runs is None:
        return "-"
    age = ago(runs["DataAt"], now) if runs.get("DataAt") else "none yet"
    return f"{age} (failed)" if runs.get("Error") else f"{age} (overdue)" if runs["Overdue"] else age
