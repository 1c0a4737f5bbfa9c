"""Checks for AppArmor's parser. The Docker Engine needs it if the kernel uses AppArmor."""

import shutil
from pathlib import Path

_ENABLED = Path("/sys/module/apparmor/parameters/enabled")


def lacks_parser() -> bool:
    """Return whether the kernel uses AppArmor, but the package `apparmor` is missing."""
    is_enabled = _ENABLED.exists() and _ENABLED.read_text().strip() == "Y"
    return is_enabled and shutil.which("apparmor_parser") is None
