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
_TIMEOUT = 10.0

log = logger("node")


def reserve_daemon_memory() -> None:
    """Raise `MemoryMin` of the slice to that of the daemon and the relay together, if this process is in the unit.

    The kernel keeps no more memory for a unit than for its slice.
    """
    if _unit_of("self") != _DAEMON_UNIT:
        return
    with suppress(OSError, ValueError):  # the memory controller is off, or the minimum is "max"
        needed = _memory_min(_CGROUPS / _SLICE / _DAEMON_UNIT) + _RELAY_MEMORY
        if _memory_min(_CGROUPS / _SLICE) < needed:
            _set_properties(_SLICE, f"MemoryMin={needed}")


def reserve_for_relay(pid: int) -> None:
    """Set the weights and the minimum memory of the relay's scope, if it has one. Works for a running relay too."""
    unit = _unit_of(str(pid))
    if unit.startswith("run-") and unit.endswith(".scope") and _unit_of("self") != unit:
        _set_properties(unit, f"CPUWeight={_RELAY_WEIGHT}", f"IOWeight={_RELAY_WEIGHT}", f"MemoryMin={_RELAY_MEMORY}")


def _unit_of(process: str) -> str:
    """Return the name of the process's unit if that is directly in system.slice; otherwise, an empty text."""
    prefix = f"0::/{_SLICE}/"
    with suppress(OSError):
        groups = (_PROCESSES / process / "cgroup").read_text().strip()
        if groups.startswith(prefix):
            return groups.removeprefix(prefix)
    return ""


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
