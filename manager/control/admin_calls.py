"""The calls of the control API that only admins may make."""

from typing import NoReturn

from core.errors import PermissionDenied
from core.model import ClusterSpec, NodeSpec, RouterSpec, StoreObject, TokenChange
from manager.control.api import NO_ROTATIONS
from manager.transactions.cluster import Rotations


class AdminsOnly(PermissionDenied):
    def __init__(self, what: str = "do this") -> None:
        super().__init__(f"only admins may {what}")


class AdminCalls:
    """Refuses each of these calls. `TeamControl` adds the rest of `ControlApi`."""

    def update_cluster(self, version: int, spec: ClusterSpec, rotations: Rotations = NO_ROTATIONS) -> NoReturn:
        raise AdminsOnly

    def update_node(self, node_id: str, version: int, spec: NodeSpec, force: bool = False) -> NoReturn:
        raise AdminsOnly

    def remove_node(self, ref: str, force: bool) -> NoReturn:
        raise AdminsOnly

    def update_object(self, item: StoreObject) -> NoReturn:
        raise AdminsOnly

    def change_tokens(self, change: TokenChange) -> NoReturn:
        raise AdminsOnly

    def request_run(self, ref: str, is_check: bool) -> NoReturn:
        raise AdminsOnly

    def accept_loss(self, ref: str) -> NoReturn:
        raise AdminsOnly

    def update_router(
        self, version: int, spec: RouterSpec, restart: bool = False, renew_image: bool = False, by: str = ""
    ) -> NoReturn:
        raise AdminsOnly

    def prune_images(self, min_age: int, kept_builds: int, with_pushed_tags: bool) -> NoReturn:
        raise AdminsOnly

    def invite_node(self, node_id: str, stream_id: str, ticket: bytes, addr: str) -> NoReturn:
        raise AdminsOnly

    def get_unlock_key(self) -> NoReturn:
        raise AdminsOnly
