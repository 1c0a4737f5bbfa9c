"""The networks `bridge` and `host`, which exist on every node."""

import hashlib

NODE_NETWORKS = ("bridge", "host")


def network_id(name: str) -> str:
    """Return pyswarm's id of a network such as `bridge`. Unlike Docker's id, it is the same on all nodes."""
    return hashlib.sha256(f"pyswarm network {name}".encode()).hexdigest()
