"""Reads the addresses of this host."""

import json
import subprocess

from core.errors import FailedPrecondition


def ipv4_addresses(*interface: str) -> list[str]:
    """Return the addresses of the interface, or of all interfaces. Blocks. Raises FailedPrecondition and OSError."""
    done = subprocess.run(["ip", "-json", "-4", "address", "show", *interface], capture_output=True, text=True)
    if done.returncode:
        raise FailedPrecondition(f"`ip address show` failed: {done.stderr.strip()}")
    return [item["local"] for link in json.loads(done.stdout) for item in link.get("addr_info", ())]
