"""Each release shows the commit that serves."""

from pathlib import Path

import pytest

from tests.api.stacks.shop import Shop
from tests.support.system.git import commit_all

pytestmark = pytest.mark.programs("git")


async def test_rollbacks_and_restarts_show_the_commit_that_they_bring_back_or_keep(shop: Shop, tmp_path: Path):
    shop = Shop(shop.pyswarm, shop.cluster, tmp_path / "project")
    shop.file.parent.mkdir()
    commits = {}
    for version in (2, 3, 4):
        shop.write(version, migrates=version == 4)
        commits[version] = commit_all(shop.file.parent)
        await shop.pyswarm(*shop.command, *(["--detach"] if version == 4 else []))
    await shop.pyswarm("stack", "cancel", "shop")
    await shop.pyswarm("stack", "restart", "shop")
    undone = await shop.pyswarm("stack", "rollback", "shop")
    assert f"Release 6 of shop, rollback to release 2, commit {commits[2]}: " in undone.stdout
    await shop.pyswarm("stack", "rollback", "-m", "It was the cache", "shop", "3")
    await shop.pyswarm("stack", "rollback", "shop")

    listed = await shop.pyswarm("stack", "releases", "--format={{.Release}} {{.Commit}} {{.Message}}", "shop")
    assert listed.lines[:4] == [
        f"8 {commits[2]} Rollback to release 6",
        f"7 {commits[3]} Rollback to release 3: It was the cache",
        f"6 {commits[2]} Rollback to release 2",
        f"5 {commits[3]} Restart",
    ]
    assert shop.image() == "app:2"
