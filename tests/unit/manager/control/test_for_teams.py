"""Which objects a team's deployer may create and remove with the calls for all kinds."""

from typing import Any

import pytest

from core.errors import NotFound, PermissionDenied
from core.model import Config, ConfigSpec, Network, NetworkSpec, Secret, SecretSpec
from core.settings.teams import Access
from manager.control.admin_calls import AdminsOnly
from manager.control.for_teams import TeamControl
from manager.state.store import KINDS, Kind
from manager.teams.rights import Rights
from manager.teams.visible import Views
from tests.support.memory.control_world import ControlWorld
from tests.support.memory.shop_team import new_world, request_id, team

SHOP = team()
SPECS = {
    Secret: lambda name: SecretSpec(name, data=b"x"),
    Config: lambda name: ConfigSpec(name, data=b"x"),
    Network: NetworkSpec,
}


@pytest.fixture
async def world() -> ControlWorld:
    return await new_world(SHOP)


@pytest.fixture
def deployer(world: ControlWorld) -> TeamControl:
    rights = Rights(teams=((SHOP, Access.DEPLOYER),))
    return TeamControl(world.control, world.store, Views(), "u", rights, Access.DEPLOYER, on_change=lambda _: None)


@pytest.mark.parametrize("kind", SPECS)
async def test_deployer_creates_and_removes_only_objects_of_its_team(
    world: ControlWorld, deployer: TeamControl, kind: Any
):
    own_id = await deployer.create_object(kind(spec=SPECS[kind]("shop_new")), request_id())
    assert (await world.control.get_object(kind, "shop_new")).id == own_id
    await deployer.remove_object(kind, "shop_new")
    assert await world.control.list_objects(kind, {"name": ["shop_new"]}) == []

    foreign = kind(spec=SPECS[kind]("blog_new"))
    with pytest.raises(PermissionDenied, match="belongs to none of your teams"):
        await deployer.create_object(foreign, request_id())
    foreign_id = await world.control.create_object(foreign, request_id())
    for ref in ("blog_new", foreign_id):
        with pytest.raises(NotFound):
            await deployer.remove_object(kind, ref)


@pytest.mark.parametrize("kind", [kind for kind in KINDS.values() if kind not in SPECS])
async def test_only_admins_create_and_remove_other_kinds(deployer: TeamControl, kind: Kind):
    with pytest.raises(AdminsOnly):
        await deployer.create_object(kind(id=""), request_id())
    with pytest.raises(AdminsOnly):
        await deployer.remove_object(kind, "shop")
