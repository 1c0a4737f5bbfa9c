"""Gives pyswarm's processes their share of CPU, disk and memory on a host with systemd and cgroup v2.

The daemon's own settings are in pyswarm.service. The settings here last until the next boot. The functions block.
"""

from contextlib import suppress
from pathlib import Path

from core.logs import logger
from core.programs import run_program

_CGROUPS = Path("/sys/fs/cgroup")
_PROCESSES = Path("/proc")
_SLICE = "system.slice"
_DAEMON_UNIT = "pyswarm.service"
_RELAY_WEIGHT = 500
"""A container has 100."""
_RELAY_MEMORY = 32 * 2**20
_ROUTER_MEMORY = 64 * 2**20
_TIMEOUT = 10.0

log = logger("node")


def reserve_daemon_memory() -> None:
    """Raise `MemoryMin` of the slice to that of daemon, relay and router together, if this process is in the unit.

    The kernel keeps no more memory for a unit than for its slice.
    """
    if _unit_of("self") != _DAEMON_UNIT:
        return
    with suppress(OSError, ValueError):  # the memory controller is off, or the minimum is "max"
        needed = _memory_min(_CGROUPS / _SLICE / _DAEMON_UNIT) + _RELAY_MEMORY + _ROUTER_MEMORY
        if _memory_min(_CGROUPS / _SLICE) < needed:
            _set_properties(_SLICE, f"MemoryMin={needed}")


def reserve_for_relay(pid: int) -> None:
    """Set the weights and the minimum memory of the relay's scope, if it has one. Works for a running relay too."""
    unit = _unit_of(str(pid))
    if unit.startswith("run-") and unit.endswith(".scope") and _unit_of("self") != unit:
        _set_properties(unit, f"CPUWeight={_RELAY_WEIGHT}", f"IOWeight={_RELAY_WEIGHT}", f"MemoryMin={_RELAY_MEMORY}")


def reserve_for_router(pid: int, container_id: str) -> None:
    """Set the minimum memory of the router's container.

    Otherwise, a host without free memory keeps evicting HAProxy's code, until HAProxy's watchdog aborts it.
    """
    group = _group_of(str(pid))
    if container_id not in group.name:
        return
    if unit := _unit_of(str(pid)):
        _set_properties(unit, f"MemoryMin={_ROUTER_MEMORY}")
        return
    with suppress(OSError, ValueError):  # the memory controller is off, or a minimum is "max"
        for level in (group, *group.parents[:-1]):
            if _memory_min(_CGROUPS / level) < _ROUTER_MEMORY:
                (_CGROUPS / level / "memory.min").write_text(str(_ROUTER_MEMORY))


def _unit_of(process: str) -> str:
    """Return the name of the process's unit if that is directly in system.slice; otherwise, an empty text."""
    group = _group_of(process)
    return group.name if group.parent == Path(_SLICE) else ""


def _group_of(process: str) -> Path:
    """Return the process's cgroup, relative to the root. It is empty without cgroup v2, or if the process has ended."""
    prefix = "0::/"
    with suppress(OSError):
        groups = (_PROCESSES / process / "cgroup").read_text().strip()
        if groups.startswith(prefix):
            return Path(groups.removeprefix(prefix))
    return Path()


def _memory_min(group: Path) -> int:
    return int((group / "memory.min").read_text())


def _set_properties(unit: str, *properties: str) -> None:
    try:
        done = run_program(["systemctl", "set-property", "--runtime", unit, *properties], timeout=_TIMEOUT)
    except OSError as error:
        reason = str(error)
    else:
        if done.returncode == 0:
            return
        reason = done.stderr.strip()
    log.warning("cannot reserve resources, so busy tasks may slow down pyswarm", unit=unit, reason=reason)
