"""The quota for a user's uploads that are in no image yet."""

import pytest

from core.errors import ResourceExhausted
from core.model import Blob, Image, ImageSpec, Quota, TeamSpec, Token
from core.settings.teams import Access
from manager.state.store import View
from manager.state.store.tables import Tables
from manager.teams.rights import Rights
from pyswarm.daemon.access import team_images
from pyswarm.daemon.access.team_images import TeamBlobs
from pyswarm.daemon.http.caller import Caller

SIZE = 40
TEAM = TeamSpec("shop", quota=Quota(image_bytes=100))
CALLER = Caller("ann", "ann", Token(), "", Rights(teams=((TEAM, Access.DEPLOYER),)))


class Store:
    async def write(self, digest, chunks, limit):
        async for _ in chunks:
            pass

    def touch(self, digest):
        return True

    def size(self, digest):
        return SIZE


async def content():
    yield bytes(SIZE)


async def test_uploads_do_not_count_again_after_their_images_are_deleted():
    uploads = {}

    async def upload(digest, only_image):
        tables = Tables()
        tables.put(Image("id", spec=ImageSpec("shop/web", blobs=(Blob(only_image, SIZE),))))
        await TeamBlobs(Store(), View(tables), CALLER, uploads).write(digest, content(), SIZE)

    for number in range(1, 6):
        await upload(str(number), only_image=str(number - 1))
    await upload("6", only_image="4")
    with pytest.raises(ResourceExhausted):
        await upload("7", only_image="4")


@pytest.mark.parametrize("asks_again", [True, False])
async def test_upload_stays_present_for_an_hour_after_the_user_has_last_asked_for_it(monkeypatch, asks_again):
    blobs = TeamBlobs(Store(), View(Tables()), CALLER, {})
    monkeypatch.setattr(team_images, "monotonic", lambda: 0)
    await blobs.write("first", content(), SIZE)
    monkeypatch.setattr(team_images, "monotonic", lambda: 3000)
    if asks_again:
        blobs.touch("first")
    monkeypatch.setattr(team_images, "monotonic", lambda: 6000)
    await blobs.write("second", content(), SIZE)
    assert blobs.touch("first") == asks_again
