"""A team's deployer uses the commands of a project's folder."""

from pathlib import Path

from tests.api.gateway.calls import call
from tests.support.gateway import RunningGateway


async def test_deployer_deploys_and_restarts_by_short_names(
    gateway: RunningGateway, laptop, tmp_path: Path, monkeypatch
):
    (tmp_path / "compose.yaml").write_text("name: shop\nservices: {web: {image: web}, db: {image: db}}")
    monkeypatch.chdir(tmp_path)
    ana = await laptop(await gateway.add_user("ana", "deployer:shop"))
    for service in ("db", "web"):
        await ana("deploy", "--detach=false", "--resolve-image=never", service)
    assert (await ana("restart", "web")).lines[0] == "Release 3 of shop: 1 service restarts, 1 is unchanged"
    assert (await ana("ps", "--format", "{{.Name}} {{.State}}")).lines == ["shop_db running", "shop_web running"]
    await ana("logs", "web")
    for name, grant in (("bo", "deployer:blog"), ("vi", "viewer:shop")):
        other = await gateway.session(await gateway.add_user(name, grant))
        assert (await call(other, "POST", "/pyswarm/stacks/shop/releases", {"Restart": True}))[0] == 403
