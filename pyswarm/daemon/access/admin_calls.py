"""The calls of the node that only admins may make."""

from collections.abc import AsyncIterable, Sequence
from typing import NoReturn

from manager.state.backup import BlobData
from pyswarm.daemon.http.request import NodeForAdmins
from pyswarm.daemon.node_api import InitRequest, JoinRequest, ReconnectRequest, RecoveryRequest, RestoreRequest


class AdminNodeCalls:
    """Refuses each of these calls. `TeamNode` adds the rest of `NodeApi`."""

    @property
    def engine_url(self) -> NoReturn:
        raise NodeForAdmins

    @property
    def build_folder(self) -> NoReturn:
        raise NodeForAdmins

    @property
    def audit_folder(self) -> NoReturn:
        raise NodeForAdmins

    def init(self, request: InitRequest) -> NoReturn:
        raise NodeForAdmins

    def join(self, request: JoinRequest) -> NoReturn:
        raise NodeForAdmins

    def reconnect(self, request: ReconnectRequest) -> NoReturn:
        raise NodeForAdmins

    def leave(self, force: bool) -> NoReturn:
        raise NodeForAdmins

    def unlock(self, key: str) -> NoReturn:
        raise NodeForAdmins

    def backup(self, passphrase: str, blobs: Sequence[BlobData] = ()) -> NoReturn:
        raise NodeForAdmins

    def restore(self, request: RestoreRequest, backup: AsyncIterable[bytes]) -> NoReturn:
        raise NodeForAdmins

    def plan_recovery(self, request: RecoveryRequest) -> NoReturn:
        raise NodeForAdmins

    def recover(self, request: RecoveryRequest) -> NoReturn:
        raise NodeForAdmins

    def link_addresses(self) -> NoReturn:
        raise NodeForAdmins

    def volume_removal(self, name: str) -> NoReturn:
        raise NodeForAdmins


class AdminBlobCalls:
    """Refuses each of these calls. `TeamBlobs` adds the rest of `Blobs`."""

    def verify(self, digest: str) -> NoReturn:
        raise NodeForAdmins

    def chunks(self, digest: str) -> NoReturn:
        raise NodeForAdmins
