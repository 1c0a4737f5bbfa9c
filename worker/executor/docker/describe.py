"""Reads the node's description from the engine's /info."""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from core.docker import engine_swarm
from core.model import GenericResource, NodeDescription, Platform, Plugin, Resources
from core.settings.run_options import CDI, CDI_LIST, GPU, device_feature, runtime_feature
from worker.engine.calls import Engine
from worker.network.host_subnets import summarized

GPU_PROGRAMS = ("nvidia-container-runtime-hook", "nvidia-cdi-hook", "amd-container-runtime")
"""The engine does not report whether it offers GPUs. It does so if it finds one of these programs."""
_MOST_SWARM_SUBNETS = 250
_MOST_DEVICES = 500
"""A node with more CDI devices lists none, because each manager stores the list."""
_LISTS_DEVICES = (28, 2)
"""The first engine with `DiscoveredDevices`. The version decides, because an engine may omit an empty list."""
_AMD_THROUGH_CDI = (29, 3)
"""The first engine that needs only a CDI file to serve `gpus` with AMD's GPUs."""


def description(
    info: Mapping[str, Any], declared: Sequence[GenericResource] = (), has_gpu_program: bool = False
) -> NodeDescription:
    """Return the node's description.

    The generic resources in `declared` replace resources of the same kind from the engine's node-generic-resources.
    """
    kinds = {resource.kind for resource in declared}
    generic = (*declared, *(resource for resource in _generic(info) if resource.kind not in kinds))
    # Labels are `key=value`. If several labels have the same key, the last one counts, as in Docker.
    labels = dict(label.partition("=")[::2] for label in info.get("Labels") or ())
    plugins = (Plugin(kind, name) for kind, names in (info.get("Plugins") or {}).items() for name in names or ())
    return NodeDescription(
        hostname=info["Name"],
        platform=Platform(architecture=info["Architecture"], os=info["OSType"]),
        resources=Resources(nano_cpus=info["NCPU"] * 10**9, memory_bytes=info["MemTotal"], generic=generic),
        engine_version=info["ServerVersion"],
        engine_labels=frozendict(labels),
        plugins=tuple(sorted(plugins, key=lambda plugin: (plugin.type, plugin.name))),
        engine_features=tuple(sorted(_features(info, has_gpu_program))),
    )


async def swarm_subnets(engine: Engine, info: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the subnets of a Docker Swarm in the engine. The engine refuses other networks that overlap with them.

    They count as routes of the host, so automatic subnets avoid them while the Swarm exists.
    """
    networks = await engine.networks() if engine_swarm.is_active(info) else ()
    return tuple(map(str, sorted(summarized(engine_swarm.subnets(info, networks), _MOST_SWARM_SUBNETS))))


def _features(info: Mapping[str, Any], has_gpu_program: bool) -> Iterator[str]:
    runtimes = info.get("Runtimes") or {}
    yield from map(runtime_feature, runtimes)
    version = tuple(map(int, re.findall(r"\d+", info["ServerVersion"])[:2]))
    devices = {item["ID"] for item in info.get("DiscoveredDevices") or () if item["Source"] == CDI}
    if info.get("CDISpecDirs"):
        yield CDI
        if version >= _LISTS_DEVICES and len(devices) <= _MOST_DEVICES:
            yield from (CDI_LIST, *map(device_feature, devices))
    has_amd_device = version >= _AMD_THROUGH_CDI and any(name.startswith("amd.com/gpu=") for name in devices)
    if runtimes.keys() & {"nvidia", "amd"} or has_gpu_program or has_amd_device:
        yield GPU


def _generic(info: Mapping[str, Any]) -> Iterator[GenericResource]:
    for item in info.get("GenericResources") or ():
        if named := item.get("NamedResourceSpec"):
            yield GenericResource(named["Kind"], id=named["Value"])
        elif counted := item.get("DiscreteResourceSpec"):
            yield GenericResource(counted["Kind"], value=counted["Value"])
