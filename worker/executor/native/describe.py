"""Describes a node without an engine."""

import os

import psutil

from core.engine_needs import NATIVE_LOG_OPTIONS
from core.executors import EXECUTOR_LABEL, NATIVE
from core.model import GenericResource, NodeDescription, Platform, Plugin, Resources
from worker.executor.native.runtime import find_runtime


def description(generic: tuple[GenericResource, ...]) -> NodeDescription:
    """Return the node's description. Raises TaskError if a program is missing."""
    find_runtime()
    host = os.uname()
    nano_cpus = len(os.sched_getaffinity(0)) * 10**9
    return NodeDescription(
        hostname=host.nodename,
        platform=Platform(architecture=host.machine, os=host.sysname.lower()),
        resources=Resources(nano_cpus=nano_cpus, memory_bytes=psutil.virtual_memory().total, generic=generic),
        engine_version=NATIVE,
        engine_labels={EXECUTOR_LABEL: NATIVE},
        plugins=(*(Plugin("Log", name) for name in sorted(NATIVE_LOG_OPTIONS)), Plugin("Volume", "local")),
    )
