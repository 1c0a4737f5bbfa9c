"""Reads fields of the API for which daemons of earlier versions send only a text.

The texts of those versions cannot change. Delete a function when support for its last version ends.
"""

from pyswarm.common import api

_DOCKER_SWARM = "WARNING: this node's Docker Engine is also part of a Docker Swarm."
_SERVICE = "service "
_RECOVERIES = ("pyswarm volume restore ", "pyswarm recover ")


def has_docker_swarm(info: api.Info) -> bool:
    """Return whether the node's Docker Engine is part of a Docker Swarm. Version 0.4.0 has only a warning."""
    if "HasDockerSwarm" in info["Swarm"]:
        return info["Swarm"]["HasDockerSwarm"]
    return any(warning.startswith(_DOCKER_SWARM) for warning in info.get("Warnings") or ())


def services_using(image: api.Image) -> list[str]:
    """Return the names of the services whose present specs use the image. Version 0.4.0 has only `UsedBy`."""
    if "Services" in image:
        return image["Services"]
    return [user.removeprefix(_SERVICE) for user in image["UsedBy"] if user.startswith(_SERVICE)]


def replaces_data(risk: api.Finding) -> bool:
    """Return whether the risk's command replaces data. Version 0.6.0 has only the command."""
    return risk.get("ReplacesData") or risk.get("Command", "").startswith(_RECOVERIES)
