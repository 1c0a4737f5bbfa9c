"""Reads fields of the API for which daemons of version 0.4.0 and earlier send only a text.

The texts of those versions cannot change. Delete this module when support for version 0.4.0 ends.
"""

from pyswarm.common import api

_DOCKER_SWARM = "WARNING: this node's Docker Engine is also part of a Docker Swarm."
_SERVICE = "service "


def has_docker_swarm(info: api.Info) -> bool:
    """Return whether the node's Docker Engine is part of a Docker Swarm."""
    if "HasDockerSwarm" in info["Swarm"]:
        return info["Swarm"]["HasDockerSwarm"]
    return any(warning.startswith(_DOCKER_SWARM) for warning in info.get("Warnings") or ())


def services_using(image: api.Image) -> list[str]:
    """Return the names of the services whose present specs use the image."""
    if "Services" in image:
        return image["Services"]
    return [user.removeprefix(_SERVICE) for user in image["UsedBy"] if user.startswith(_SERVICE)]
