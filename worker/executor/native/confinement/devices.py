"""Builds the device files of an OCI configuration, and the cgroup's rules for devices."""

from collections.abc import Sequence
from typing import Any

from core.model import RunOptions
from worker.executor.native.confinement.facts import DeviceNode

_ALLOWED = ("c 1:5 rwm", "c 1:3 rwm", "c 1:9 rwm", "c 1:8 rwm", "c 5:0 rwm", "c 5:1 rwm")
"""zero, null, urandom, random, tty and console. The runtime adds full and the pseudo-terminals."""
_FUSE = "c 10:229 rwm"


def device_files(nodes: Sequence[DeviceNode]) -> list[dict[str, Any]]:
    return [
        {"path": path, "type": kind, "major": major, "minor": minor, "fileMode": mode, "uid": uid, "gid": gid}
        for path, kind, major, minor, mode, uid, gid, _ in {node.path: node for node in nodes}.values()
    ]


def device_rules(options: RunOptions, nodes: Sequence[DeviceNode]) -> list[dict[str, Any]]:
    if options.privileged:
        return [{"allow": True, "access": "rwm"}]
    given = [f"{node.type} {node.major}:{node.minor} {node.permissions}" for node in nodes]
    return [
        {"allow": False, "access": "rwm"},
        *map(_rule, _ALLOWED),
        _rule(_FUSE) | {"allow": False},
        *map(_rule, (*given, *options.device_cgroup_rules)),
    ]


def _rule(text: str) -> dict[str, Any]:
    kind, numbers, access = text.split()
    known = {key: int(part) for key, part in zip(("major", "minor"), numbers.split(":"), strict=True) if part != "*"}
    return {"allow": True, "type": kind, **known, "access": access}
