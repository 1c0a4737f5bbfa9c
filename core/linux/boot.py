"""Tells one boot of the host from the next."""

from pathlib import Path


def boot_id() -> str:
    """Return the kernel's random id of this boot. Data that was not synced under another id may be lost."""
    return Path("/proc/sys/kernel/random/boot_id").read_text().strip()
