"""The node for a user who is no admin.

The return types are protocols, so that mypy checks that the returned objects have every call and parameter.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from core.model import BackupSnapshot, BackupTarget
from manager.control.api import ControlApi
from manager.control.for_teams import TeamControl
from manager.state.store import View
from pyswarm.daemon.access.admin_calls import AdminNodeCalls
from pyswarm.daemon.access.team_images import TeamImages, Uploads
from pyswarm.daemon.access.team_streams import TeamStreams
from pyswarm.daemon.http.caller import Caller
from pyswarm.daemon.node_api import Images, LocalNode, NodeApi, NodeStreams

_ENGINE_INFO = ("Name", "ServerVersion", "OSType", "Architecture", "NCPU", "MemTotal", "Labels")


class TeamNode(AdminNodeCalls):
    """Implements `NodeApi` with a user's rights. The inherited calls raise PermissionDenied."""

    def __init__(self, node: NodeApi, control: TeamControl, caller: Caller, uploads: Uploads) -> None:
        self._node = node
        self._control = control
        self._caller = caller
        self._uploads = uploads

    def control(self) -> ControlApi:
        return self._control

    def view(self) -> View:
        return self._control.visible.view

    async def stored_backups(self, target: str, name: str) -> Sequence[BackupSnapshot]:
        """Return the snapshots if the user could restore them."""
        shared = await self._control.get_object(BackupTarget, target)
        self._control.require_restore(name, shared.spec.name)
        return await self._node.stored_backups(shared.id, name)

    def status(self) -> LocalNode:
        return replace(self._node.status(), error="", warnings=(), data_path=None, homes=(), disk_hang="")

    def networks(self) -> tuple[()]:
        return ()

    def attachments(self) -> None:
        return None

    def streams(self) -> NodeStreams:
        return TeamStreams(self._node, self._control)

    def images(self) -> Images:
        return TeamImages(self._node.images(), self.view(), self._caller, self._uploads)

    async def engine_info(self) -> Mapping[str, object]:
        info = await self._node.engine_info()
        return {key: value for key, value in info.items() if key in _ENGINE_INFO}
