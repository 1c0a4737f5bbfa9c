"""Progress of moves, restores, backups and removals. This module does no I/O.

The functions take the volume as the API returns it now; None if the volume no longer exists.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from core.units import format_size
from pyswarm.client.progress.report import MAX_IDLE_POLLS, Line, Report
from pyswarm.client.texts.volumes import is_active
from pyswarm.common import api

_STEPS = {
    "copying": "copying to {}",
    "stopping": "stopping its tasks",
    "finishing": "copying the last changes to {}",
    "done": "complete",
    "failed": "failed",
}
_STILL_DRAINED = "The node stays drained, and the cluster repeats failed moves. Do not switch the node off yet."


def transfer_report(started: api.Volume, volume: api.Volume | None) -> Report:
    """Report on a move or restore. `started` is the volume as the API returned it at the start."""
    name, kind = started["Name"], started["Transfer"]["Kind"]
    if volume is None:
        return Report(error=f"{name} was removed during the {kind}")
    transfer = volume.get("Transfer")
    if transfer is None or transfer["ID"] != started["Transfer"]["ID"]:
        return Report(error=f"another change of {name} has followed the {kind}: check `pyswarm volume ls`")
    if transfer.get("Installing"):
        place = transfer["Hostname"]
        error = transfer["Error"] and f"the data of {name} is on {place}, but not in place yet: {transfer['Error']}"
        return Report([Line(name, f"putting the data in place on {place}")], error=error)
    return Report(_transfer_lines(volume), transfer["Step"] == "done", _failure(volume))


def _has_new_transfer(volume: api.Volume, old: api.Volume) -> bool:
    """Return whether the volume has a transfer that had not ended in its earlier state `old`."""
    transfer = volume.get("Transfer")
    if transfer is None:
        return False
    earlier = old.get("Transfer")
    return earlier is None or is_active(earlier) or transfer["ID"] != earlier["ID"]


def _transfer_lines(volume: api.Volume) -> list[Line]:
    name, transfer = volume["Name"], volume["Transfer"]
    if "Waiting" in transfer:
        return [Line(name, f"waiting: {transfer['Waiting']}")]
    lines = [Line(name, _STEPS[transfer["Step"]].format(transfer["Hostname"]))]
    return lines + _bar(transfer) if transfer["Step"] == "copying" else lines


def _bar(job: api.Transfer | api.Backup) -> list[Line]:
    """Return a line with the bytes that the job has copied; no line if the total is not known yet."""
    total = job.get("Total", 0)
    if not total:
        return []
    copied = min(job["Copied"], total)
    text = f"{format_size(copied)}/{format_size(total)}"
    return [Line("copied", text, copied, total, logged=f"{copied * 10 // total * 10}%")]


def _with_name(name: str, lines: Sequence[Line]) -> list[Line]:
    """Return the lines with the volume's name in the label of a bar, for a display of several volumes."""
    return [line if line.progress is None else replace(line, label=f"{name}: {line.label}") for line in lines]


def _failure(volume: api.Volume) -> str:
    transfer = volume["Transfer"]
    if transfer["Step"] != "failed":
        return ""
    unchanged = f"\nThe data of {volume['Name']} on {volume['Hostname']} is unchanged." if volume["Hostname"] else ""
    return f"the {transfer['Kind']} of {volume['Name']} failed: {transfer['Error']}{unchanged}"


def backup_report(started: api.Volume, volume: api.Volume | None) -> Report:
    """Report on a backup. `started` is the volume as the API returned it at the start."""
    name, first = started["Name"], started["Backup"]
    backup = volume.get("Backup") if volume else None
    if backup is None or not backup["Every"]:
        return Report(error=f"the backup of {name} was cancelled: the volume or its backup setting was removed")
    # `Running` does not show the end, because the next scheduled backup may start at once.
    if first["Running"] and backup.get("FinishedAt") == first.get("FinishedAt"):
        if "Waiting" in backup:
            return Report([Line(name, f"waiting: {backup['Waiting']}")])
        return Report([Line(name, f"backing up to {backup['Target']}"), *_bar(backup)])
    if backup.get("Error"):
        error = f"the backup of {name} failed: {backup['Error']}\nEarlier backups are unchanged."
        return Report([Line(name, "failed")], error=error)
    check = backup.get("Check")
    if check and check.get("Running") and check.get("FinishedAt") == first.get("Check", {}).get("FinishedAt"):
        return Report([Line(name, "checking that another node can read the backup")])
    return Report([Line(name, "complete")], done=True)


def removal_report(name: str, volume: api.Volume | None) -> Report:
    """Report on the removal of a volume, or of one of its copies."""
    if volume is not None and volume["Removing"]:
        return Report([Line(name, "deleting the data")])
    if volume is not None and volume.get("RemovalError"):
        return Report(error=f"cannot delete the data of {name}: {volume['RemovalError']}")
    return Report(done=True)


@dataclass
class DrainProgress:
    """Progress of the moves that a drain starts. `before` are the node's volumes before the drain."""

    before: Sequence[api.Volume]
    refusals: Mapping[str, str] = field(default_factory=dict)
    """Why the daemon has refused to move a volume. The drain may have started that move itself."""
    _idle_polls: int = field(default=0, init=False)

    def report(self, volumes: Mapping[str, api.Volume]) -> Report:
        """Report an error only when no move is in progress any more. `volumes` maps names to volumes."""
        lines: list[Line] = []
        errors = []
        waiting = []
        is_moving = False
        for old in self.before:
            name = old["Name"]
            volume = volumes.get(old["Name"])
            if volume is None:
                continue
            has_new_node = volume["NodeID"] != old["NodeID"]
            has_left_data = volume.get("Left") not in (None, old.get("Left"))
            if has_new_node and has_left_data:
                errors.append(self._not_moved(volume))
            elif has_new_node:
                lines.append(Line(name, f"moved to {volume['Hostname']}"))
            elif _has_new_transfer(volume, old):
                lines += _with_name(name, _transfer_lines(volume))
                if failure := _failure(volume):
                    errors.append(failure)
                is_moving = is_moving or is_active(volume["Transfer"])
            else:
                lines.append(Line(name, "waiting"))
                waiting.append(volume)
        self._idle_polls = 0 if is_moving else self._idle_polls + 1
        if is_moving or (waiting and self._idle_polls < MAX_IDLE_POLLS):
            return Report(lines)
        errors += map(self._not_moved, waiting)
        if errors:
            return Report(lines, error="\n".join([*errors, _STILL_DRAINED]))
        return Report(lines, done=True)

    def _not_moved(self, volume: api.Volume) -> str:
        reason = self.refusals.get(volume["Name"]) or " ".join(volume["Problems"])
        return ": ".join(filter(None, [f"{volume['Name']} was not moved", reason]))


@dataclass
class RecoveryProgress:
    """Progress of the restores after a recovery. `names` are those of the volumes."""

    names: Sequence[str]
    _idle_polls: int = field(default=0, init=False)

    def report(self, volumes: Mapping[str, api.Volume]) -> Report:
        """Report an error only when no restore is in progress any more."""
        lines, errors, is_busy = list[Line](), list[str](), False
        for volume in filter(None, map(volumes.get, self.names)):
            transfer = volume.get("Transfer")
            report = transfer_report(volume, volume) if transfer else Report([Line(volume["Name"], "waiting")])
            lines += _with_name(volume["Name"], report.lines)
            is_busy |= transfer is not None and not (report.done or report.error)
            if not report.done:
                errors.append(report.error or " ".join(volume["Problems"]) or f"{volume['Name']} is not restored yet")
        self._idle_polls = 0 if is_busy else self._idle_polls + 1
        has_started = all("Transfer" in volumes[name] for name in self.names if name in volumes)
        if not errors or self._idle_polls < (MAX_IDLE_POLLS if has_started else 3 * MAX_IDLE_POLLS):
            return Report(lines, done=not errors)
        return Report(lines, error="\n".join([*errors, "The cluster runs, and restores these volumes when it can."]))
