"""Loads the AppArmor profile of tasks into the kernel. All functions block."""

import threading
from pathlib import Path

from core.programs import run_program
from worker.executor.native.confinement.security import APPARMOR_PROFILE, UNCONFINED
from worker.task_errors import TaskError

PARSER = "apparmor_parser"
_ENABLED = Path("/sys/module/apparmor/parameters/enabled")
_PROFILES = Path("/sys/kernel/security/apparmor/profiles")
_SOURCE = Path(__file__).with_name("profiles") / "apparmor"
_TIMEOUT = 120
_lock = threading.Lock()
_is_current = threading.Event()
"""Set when this process has loaded its profile. Until then, the kernel may have that of an earlier version."""


def is_on() -> bool:
    """Return whether the runtimes apply profiles. In a container without the kernel's securityfs, they do not."""
    return _PROFILES.exists() and _ENABLED.read_text().startswith("Y")


def provide(profile: str) -> None:
    """Make sure that the kernel has the profile, or raise TaskError. Only our own profile is loaded."""
    if profile == APPARMOR_PROFILE:
        with _lock:
            if not _is_current.is_set() or _mode(profile) != "enforce":  # `aa-teardown` removes all profiles
                _load()
                _is_current.set()
    elif profile != UNCONFINED and not _mode(profile):
        raise TaskError(f"this node has no AppArmor profile {profile}: load it with {PARSER}")


def _mode(profile: str) -> str:
    """Return a loaded profile's mode, such as `enforce`; empty if it is not loaded."""
    modes = dict(line.removesuffix(")").rpartition(" (")[::2] for line in _PROFILES.read_text().splitlines())
    return modes.get(profile, "")


def _load() -> None:
    command = [PARSER, "--replace", "--skip-cache", "--quiet"]
    try:
        done = run_program(command, _SOURCE.read_text(), _TIMEOUT)
    except FileNotFoundError:
        reason = f"{PARSER} is missing; install the package apparmor"
    else:
        if not done.returncode:
            return
        reason = done.stderr.strip()
    raise TaskError(f"cannot load the AppArmor profile {APPARMOR_PROFILE}: {reason}")
