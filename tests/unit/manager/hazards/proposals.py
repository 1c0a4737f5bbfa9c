"""Specs, and the hazards of proposing them."""

from dataclasses import replace

from core.model import (
    Mount,
    MountType,
    VolumeOptions,
)
from core.settings.labels import STACK
from manager.hazards.judge import hazards_of
from manager.hazards.proposal import Proposal
from tests.support.memory.volume_cluster import mount, using

NFS = mount(options={"type": "nfs"})
FOLDER = Mount(MountType.BIND, "/srv/data", "/data")
PER_SLOT = replace(mount("data-{{.Task.Slot}}"), target="/data")
SUBPATH = replace(mount(), volume=VolumeOptions(subpath="18"))
OLD_LAYOUT = replace(mount(), target="/var/lib/postgresql/data/")
NO_VOLUME = Mount(MountType.TMPFS, "", "/tmp")


def service(name, *mounts, replicas=1, **container):
    spec = using(*mounts, name=name, replicas=replicas)
    task = replace(spec.task, container=replace(spec.task.container, **container))
    return replace(spec, task=task, labels={STACK: "shop"})


def judge(cluster, code, *specs, **fields):
    proposal = Proposal({spec.name: spec for spec in specs}, **fields)
    return [hazard for hazard in hazards_of(cluster.store, proposal) if hazard.code == code]


def outcome(hazards):
    if not hazards:
        return "silent"
    return "refused" if hazards[0].refusal else "warned"


def postgres(tag, target, directory="", subpath=""):
    volume = replace(mount(), target=f"/var/lib/postgresql{target}", volume=VolumeOptions(subpath=subpath))
    return service("db", volume, image=f"postgres:{tag}", env=(f"PGDATA={directory}",) if directory else ())
