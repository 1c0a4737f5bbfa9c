"""Reads the addresses of this host."""

import json

from core.errors import FailedPrecondition
from core.programs import run_program


def ipv4_addresses(*interface: str) -> list[str]:
    """Return the addresses of the interface, or of all interfaces. Blocks. Raises FailedPrecondition and OSError."""
    done = run_program(["ip", "-json", "-4", "address", "show", *interface])
    if done.returncode:
        raise FailedPrecondition(f"`ip address show` failed: {done.stderr.strip()}")
    return [item["local"] for link in json.loads(done.stdout) for item in link.get("addr_info", ())]
