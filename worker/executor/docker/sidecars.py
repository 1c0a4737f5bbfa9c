"""Changes the engine's configuration of a sidecar, so that it shares namespaces and volumes with its main container."""

from collections.abc import Mapping
from typing import Any

from core.settings.labels import SUBPATH_VOLUMES, UNNAMED_VOLUMES
from core.settings.sidecars import IPC, NETWORK, PID, VOLUMES_READ_ONLY
from worker.executor.containers import NewContainer
from worker.executor.sharing import is_inherited, normal_target, shares
from worker.volumes.engine import VOLUME_LABEL

_MODES = {NETWORK: "NetworkMode", PID: "PidMode", IPC: "IpcMode"}


def joined(config: Mapping[str, Any], new: NewContainer, main: Mapping[str, Any]) -> dict[str, Any]:
    """Return the sidecar's `config` with all that it shares. `main` is the engine's description of the main container.

    The engine's VolumesFrom is of no use here, because it would include the bind mounts of secrets.
    """
    modes = {field: f"container:{main['Id']}" for part, field in _MODES.items() if shares(new.task, part)}
    host, labels = config["HostConfig"] | modes, config["Labels"]
    mounts, binds, unnamed = _inherited(new, main)
    if mounts or binds:
        host |= {"Mounts": [*host.get("Mounts", ()), *mounts], "Binds": [*host.get("Binds", ()), *binds]}
        names = [*subpath_volumes(labels), *subpath_volumes(main["Config"]["Labels"])]
        subpaths = {VOLUME_LABEL + name: "" for name in names}
        subpaths |= {SUBPATH_VOLUMES: ",".join(names)} if SUBPATH_VOLUMES in labels else {}
        labels = labels | subpaths | {UNNAMED_VOLUMES: ",".join(unnamed)}
    return {**config, "HostConfig": host, "Labels": labels}


def subpath_volumes(labels: Mapping[str, str]) -> list[str]:
    """Return the volumes of which the container with these labels has a subfolder as a bind mount."""
    if SUBPATH_VOLUMES in labels:
        return list(filter(None, labels[SUBPATH_VOLUMES].split(",")))
    return [key.removeprefix(VOLUME_LABEL) for key in labels if key.startswith(VOLUME_LABEL)]


def unnamed_volumes(labels: Mapping[str, str] | None) -> list[str]:
    """Return the volumes to remove after the container with these labels, unless other containers still use them."""
    return [name for name in (labels or {}).get(UNNAMED_VOLUMES, "").split(",") if name]


def _inherited(new: NewContainer, main: Mapping[str, Any]) -> tuple[list[dict[str, Any]], list[str], list[str]]:
    """Return the sidecar's further items of HostConfig.Mounts and HostConfig.Binds, and the unnamed volumes in them."""
    requests = {normal_target(mount["Target"]): mount for mount in main["HostConfig"].get("Mounts") or ()}
    covered = set(map(normal_target, main["HostConfig"].get("Tmpfs") or ()))
    mounts, binds, unnamed = [], [], []
    for found in main["Mounts"]:
        source, target = found["Source"], found["Destination"]
        if found["Type"] not in ("volume", "bind") or target in covered or not is_inherited(new, source, target):
            continue
        request = requests.get(target, {})
        is_read_only = not found["RW"] or shares(new.task, VOLUMES_READ_ONLY)
        if found["Type"] == "volume":
            subpath = request.get("VolumeOptions", {}).get("Subpath")
            # The sidecar's image must not fill an empty volume, nor change its owner.
            options = {"NoCopy": True} | ({"Subpath": subpath} if subpath else {})
            volume = {"Type": "volume", "Source": found["Name"], "Target": target, "ReadOnly": is_read_only}
            mounts.append(volume | {"VolumeOptions": options})
            if not request.get("Source"):
                unnamed.append(found["Name"])
        elif request:
            mounts.append(request | {"ReadOnly": is_read_only})
        else:  # it was given as text, and its source may not exist before the main container starts
            binds.append(f"{source}:{target}:{'ro' if is_read_only else 'rw'},{found['Propagation'] or 'rprivate'}")
    return mounts, binds, unnamed
