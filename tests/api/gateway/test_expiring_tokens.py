"""Admins learn of tokens that must be replaced."""

import shlex
from dataclasses import replace

from core.clock import SECOND
from core.model import Token, User
from manager.finding import Code

DAY = 24 * 3600 * SECOND


async def test_lasting_token_near_its_end_is_a_finding_for_admins(gateway, cluster, pyswarm, laptop) -> None:
    deployer = await laptop(await gateway.add_user("ana", "deployer:shop"))
    await gateway.add_user("ci", "deployer:shop")
    _, now = await cluster.control.read_state()

    def token(name: str, days_left: float, lifetime: int = 90) -> Token:
        end = now + int(days_left * DAY)
        return Token(name, created_at=end - lifetime * DAY, expires_at=end, device=name)

    tokens = (
        token("soon", 13.5),
        token("ended", -2.5),
        token("later", 15),
        token("forgotten", -8),
        token("brief", 1, lifetime=2),
        replace(token("replaced", 1), device="later"),
        replace(token("child", 13.5), parent="soon"),
    )
    await cluster.write(lambda tx: tx.change(tx.named(User, "ci"), tokens=tokens))
    ended, soon = (item for item in await cluster.control.object_findings() if item.code is Code.TOKEN)
    assert ended.message == "the token ended of ci expired 2 days ago"
    assert "the token soon of ci expires in 13 days" in (await pyswarm("explain")).stdout
    assert "token" not in (await deployer("explain")).stdout
    await pyswarm(*shlex.split(soon.command)[1:])
    assert soon.message not in (await pyswarm("explain")).stdout
