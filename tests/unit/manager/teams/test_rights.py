"""Which changes take rights away from a user."""

from dataclasses import replace

import pytest

from core.model import Quota, TeamSpec
from core.settings.teams import Access
from manager.teams.rights import Rights, losses

SHOP = TeamSpec("shop", stacks=("shop", "pr-*"), domains=("*.a.test",), ports=("8000-8009",), allow=("gpus",))


def rights(role: Access = Access.DEPLOYER, **changes) -> Rights:
    return Rights(teams=((replace(SHOP, **changes), role),))


@pytest.mark.parametrize(
    ("more", "less", "text"),
    [
        (Rights(is_admin=True), rights(), "no longer an admin"),
        (rights(), rights(Access.VIEWER), "no longer a deployer of team shop"),
        (rights(Access.VIEWER), Rights(), "no longer a viewer"),
        (rights(), rights(stacks=("shop", "pr-1*")), "the stack pr-*"),
        (rights(), rights(domains=("b.a.test",)), "the domain *.a.test"),
        (rights(), rights(ports=("8000-8004", "8006-8009")), "the ports 8000-8009"),
        (rights(), rights(allow=(), quota=Quota(tasks=1)), "the exception gpus"),
    ],
)
def test_only_a_reduction_is_a_loss(more: Rights, less: Rights, text: str) -> None:
    (loss,) = losses(more, less)
    assert text in loss
    assert list(losses(less, more)) == []
