"""Short texts about the state of a volume. This module does no I/O."""

from collections.abc import Iterator, Sequence

from core.clock import SECOND
from core.settings.volumes import BackupState
from core.words import shortened
from pyswarm.client.formatting import ago, local_time
from pyswarm.common import api

UNCHECKED = "not checked"
_NODE_STATES = {"down": "node down", "drain": "node drained", "removed": "node removed", "": "no node"}
_LONGEST_NODE_LIST = 200
"""The maximum length of a list of nodes, in bytes."""


def is_active(transfer: api.Transfer | None) -> bool:
    """Return whether a move or restore is in progress."""
    return transfer is not None and transfer["Step"] not in ("done", "failed")


def snapshot_notes(snapshot: api.Snapshot) -> list[str]:
    notes = []
    if "Release" in snapshot:
        notes.append(f"before release {snapshot['Release']}")
    elif snapshot.get("Manual"):
        notes.append("manual")
    if snapshot.get("Foreign"):
        notes.append("of another cluster or a removed volume")
    elif not snapshot["Current"]:
        notes.append("from before an empty start or adoption")
    return notes


def restored_data(transfer: api.Transfer, now: float) -> str:
    """Return which data a restore has brought, as the end of a sentence; empty if that is not known."""
    at = transfer.get("DataAt")
    if not at:
        return ""
    snapshot = f"snapshot {transfer['Snapshot']}, " if "Snapshot" in transfer else ""
    return f", with the data of {local_time(at)} ({snapshot}{ago(at, now).lower()})"


def status_of(volume: api.Volume) -> str:
    if not volume["Bound"]:
        return "not bound"
    if volume["Removing"]:
        return "removing"
    if (transfer := volume.get("Transfer")) and is_active(transfer):
        return f"{'moving to' if transfer['Kind'] == 'move' else 'restoring on'} {transfer['Hostname']}"
    if not volume["NodeState"] and transfer is not None and transfer["Step"] == "failed":
        return "restore failed"
    if volume["NodeState"] in _NODE_STATES:
        return _NODE_STATES[volume["NodeState"]]
    if volume["Problems"]:
        return "needs attention"
    return "in use" if volume["Services"] else "unused"


def age_of_copy(runs: api.Runs | None, now: float) -> str:
    """Return the age of the newest backup or standby copy. `runs` is the volume's field Backup or Standby."""
    if runs is None:
        return "-"
    age = ago(runs["DataAt"], now) if runs.get("DataAt") else "none yet"
    return f"{age} ({flaw})" if (flaw := flaw_of_copy(runs)) else age


def flaw_of_copy(runs: api.Runs) -> str:
    """Return why the newest backup or standby copy cannot be relied on, such as `failed`; else an empty string."""
    check = runs.get("Check")
    state, writer = (check["State"], check.get("Writer")) if check else ("", "")
    flaws = {
        "failed": runs.get("Error"),
        f"only {writer} can read it": state == BackupState.UNREADABLE,
        "overdue": runs["Overdue"],
        UNCHECKED: state == BackupState.UNCHECKED,
    }
    return next((text for text, applies in flaws.items() if applies), "")


def pause_of(runs: api.Runs | None) -> str:
    """Return the length of the latest run's pause, and the volumes that shared it; empty if there was none."""
    if runs is None or "Pause" not in runs:
        return ""
    length = f"{runs['Pause'] / SECOND:.2f} s"
    if "Partners" in runs:
        return f"{length}, shared with {', '.join(runs['Partners'])}"
    return length


def readability_of(check: api.BackupCheck) -> str:
    """Return whether other nodes can read the newest backup. `check` is the field Check of the volume's Backup."""
    if check["State"] == BackupState.UNCHECKED:
        needs = "this needs restic on another node"
        return "being checked" if check["Running"] else f"{UNCHECKED}: {needs}"
    if check["State"] == BackupState.UNREADABLE:
        return f"only by {check['Writer']}"
    return f"by {check['Reader']}" if check["Reader"] else f"without {check['Writer']}"


def set_aside(volume: api.Volume) -> str:
    """Return what becomes of a volume's data after other data has taken its place. `volume` was read before."""
    place = "the earlier node " * (volume["NodeState"] == "removed") + volume["Hostname"]
    when = {"down": " when the node is back", "removed": " if that node joins again"}.get(volume["NodeState"], "")
    return (
        f"Old data on {place} is set aside{when}, and kept until you remove it. "
        f"`pyswarm volume inspect --pretty {volume['Name']}` lists the copies."
    )


def kept_volumes(volumes: Sequence[api.Volume]) -> Iterator[str]:
    """Yield a line for each volume that stays after the removal of its services."""
    for name in sorted({volume["Name"] for volume in volumes}):
        hosts = sorted(volume["Hostname"] for volume in volumes if volume["Name"] == name)
        if listed := shortened(", ".join(hosts), _LONGEST_NODE_LIST):
            yield f"Volume {name} stays on {listed}. To delete its data: pyswarm volume rm {name}"
