"""Mistakes in a service of a compose file."""

from random import Random

from tests.support.cluster_sim.mixed.project import Table
from tests.support.cluster_sim.mixed.specs import HOST, PORT, TAKEN_PORT, Image

_MISTAKES: dict[str, Table] = {
    "a mistyped tag": {"image": f"{Image.MISSING}:1"},
    "an image that crashes": {"image": f"{Image.CRASHING}:1"},
    "an image that never gets ready": {"image": f"{Image.NEVER_READY}:1"},
    "an image that gives errors": {"image": f"{Image.ERRORS}:1"},
    "an image that hangs": {"image": f"{Image.HANGING}:1"},
    "a mistyped constraint": {"deploy": {"placement": {"constraints": ["node.labels.dsik==ssd"]}}},
    "too large a reservation": {"deploy": {"resources": {"reservations": {"cpus": "100"}}}},
    "too few replicas per node": {"deploy": {"replicas": 5, "placement": {"max_replicas_per_node": 1}}},
    "a wrong platform": {"platform": "linux/s390x"},
    "a host port that is taken": {"ports": [{"target": PORT, "published": TAKEN_PORT, "mode": "host"}]},
    "a network that does not exist": {"networks": ["default", "typo"]},
    "a path that does not exist": {"volumes": [{"type": "bind", "source": "/typo", "target": "/x", "read_only": True}]},
    "a route to a wrong port": {"x-routes": [{"host": f"www.{HOST}", "port": PORT + 1, "tls": "off"}]},
}
_FREQUENT = ("a mistyped tag", "a mistyped constraint") * 3
_ONLY_FOR = {"too few replicas per node": ("web", "api", "worker"), "a route to a wrong port": ("web",)}


def with_mistake(rng: Random, key: str, service: Table) -> tuple[str, Table]:
    """Return the name of a random mistake, and a copy of the service that has it."""
    name = rng.choice([name for name in (*_MISTAKES, *_FREQUENT) if key in _ONLY_FOR.get(name, (key,))])
    return name, _merged(service, _MISTAKES[name])


def _merged(table: Table, changes: Table) -> Table:
    merged = dict(table)
    for key, value in changes.items():
        if isinstance(value, dict):
            merged[key] = _merged(table.get(key, {}), value)
        elif isinstance(value, list):
            merged[key] = [*table.get(key, ()), *value]
        else:
            merged[key] = value
    return merged
