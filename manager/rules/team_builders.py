"""Chooses the node on which a team's deployers build."""

from collections import Counter
from hashlib import sha256

from core.docker.oci import architecture_name
from core.errors import FailedPrecondition
from core.model import Node, Role, Team
from core.settings.engine_needs import is_native
from manager.rules.nodes import is_usable
from manager.rules.teams import suits_team
from manager.state.store import View


def architecture_of(node: Node) -> str:
    return architecture_name(node.description.platform.architecture) if node.description else ""


def builder_for(view: View, team: Team, platform: str, own_id: str) -> Node:
    """Return a node that could run the team's tasks, and has a Docker Engine. Raises FailedPrecondition.

    Without a `platform`, prefer the architecture that most of the team's nodes have. Then prefer a worker, and then the
    manager `own_id`. A hash decides the rest, so that teams spread out, and each returns to the node with its cache.
    """
    nodes = [node for node in view.nodes() if is_usable(node) and suits_team(team.spec, node)]
    counts = Counter(map(architecture_of, nodes))

    def rank(node: Node) -> tuple[int, bool, bool, bytes]:
        is_manager = Role.MANAGER in (node.role, node.spec.role)
        digest = sha256(f"{team.id} {node.id}".encode()).digest()
        return -counts[architecture_of(node)], is_manager, node.id != own_id, digest

    with_engine = [node for node in nodes if node.description and not is_native(node.description)]
    builders = [node for node in with_engine if platform in ("", f"linux/{architecture_of(node)}")]
    if not builders:
        wanted = f" for the platform {platform}" if platform else ""
        constraints = f" and satisfies {', '.join(team.spec.constraints)}" if team.spec.constraints else ""
        raise FailedPrecondition(
            f"team {team.spec.name} has no node to build on: it needs a ready, active node that has a Docker "
            f"Engine{wanted}{constraints}. See `pyswarm node ls`, or build on a machine with Docker"
        )
    return min(builders, key=rank)
