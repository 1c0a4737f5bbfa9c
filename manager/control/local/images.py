"""The calls for the cluster's images."""

import os
from collections.abc import Mapping
from dataclasses import replace

from core.docker.images import KEY_BYTES
from core.ids import new_id
from core.model import (
    AddedImage,
    Image,
    ImageSpec,
)
from manager.control.local.base import ControlBase
from manager.images import catalog
from manager.state.store import Transaction
from manager.state.store.kinds import without_key
from manager.teams import policy
from manager.teams.old_images import make_room
from manager.teams.quota import within_quota
from manager.validation.checks import check_size


class ImageCalls(ControlBase):
    async def add_image(self, spec: ImageSpec, node_id: str) -> AddedImage:
        check_size(spec)
        made_id = new_id()
        key = os.urandom(KEY_BYTES)
        now = self._clock.now()

        def add(tx: Transaction) -> AddedImage:
            policy.check_object(tx, spec)
            warnings = make_room(tx, spec, now)
            with within_quota(tx, spec.name):
                image_id = catalog.add_image(tx, made_id, key, spec, node_id, now)
            return AddedImage(image_id, tuple(warnings))

        return await self._replicator.update(add)

    async def tag_image(self, image_id: str, tag: str, labels: Mapping[str, str]) -> None:
        now = self._clock.now()

        def finish(tx: Transaction) -> None:
            if (image := tx.get(Image, image_id)) is not None:
                policy.check_object(tx, replace(image.spec, labels=frozendict(labels)))
            catalog.tag_image(tx, image_id, tag, labels, now)

        await self._replicator.update(finish)

    async def remove_image(self, ref: str) -> None:
        await self._replicator.update(lambda tx: catalog.remove_image(tx, ref))

    async def prune_images(self, min_age: int, kept_builds: int, with_pushed_tags: bool) -> list[Image]:
        now = self._clock.now()
        pruned = await self._replicator.update(
            lambda tx: catalog.prune_images(tx, now, min_age, kept_builds, with_pushed_tags=with_pushed_tags)
        )
        return list(map(without_key, pruned))
