"""Builds the node's report of its volumes."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path

from core.model import LocalVolume, NodeVolumes, VolumeCopy, VolumeJobStatus
from worker.volumes.storage import Inventory

MAX_VOLUMES = 2000
"""The most volumes in a report. The managers store each report as a part of the node's object."""


def report_of(
    inventory: Inventory | None,
    problems: Mapping[str, LocalVolume],
    size_of: Callable[[Path], int],
    jobs: tuple[VolumeJobStatus, ...],
) -> NodeVolumes:
    """Return the report. `inventory` is None if the engine's folder could never be read."""
    if inventory is None:
        return NodeVolumes(tuple(problems.values()), jobs=jobs)
    disk = inventory.disk
    volumes = {
        name: LocalVolume(name, *content.marker, size=size_of(disk.data(name)), options=volume.options)
        for name, (volume, content) in inventory.volumes.items()
        if content.exists
    }
    for name, problem in problems.items():
        volumes[name] = replace(volumes[name], error=problem.error) if problem.error and name in volumes else problem
    ordered = sorted(volumes.values(), key=lambda volume: (not (volume.volume_id or volume.error), volume.name))
    copies = tuple(
        VolumeCopy(
            copy.name,
            copy.id,
            copy.kind,
            size=size_of(disk.copy_data(copy.name, copy.id)),
            at=copy.at if copy.is_complete else 0,
            expires_at=copy.expires_at,
        )
        for copy in inventory.copies
    )
    return NodeVolumes(tuple(ordered[:MAX_VOLUMES]), copies, jobs)
