"""The commands that print a stack's changes do not print passwords."""

from pathlib import Path

import pytest

from core.clock import SECOND
from pyswarm.cli.stack.plan import CHANGES
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import START

SHOP = """
services:
  web:
    image: nginx
    command: [serve, --password, WORD]
    environment: {DATABASE_URL: "postgres://shop:WORD@db/shop"}
    healthcheck: {test: "mysqladmin ping -pWORD"}
    post_start: [{command: "login WORD"}]
    logging: {driver: fluentd, options: {fluentd-address: WORD}}
    volumes: [share:/share]
    deploy:
      labels: {traefik.http.middlewares.a.basicauth.users: "admin:WORD", team: TEAM}
volumes:
  share: {driver_opts: {type: cifs, o: "password=WORD", device: //nas/share}}
"""
FIELDS = 7


@pytest.mark.usefixtures("cluster")
async def test_plan_rollback_and_history_print_passwords_only_with_the_flag(pyswarm: PyswarmCli, tmp_path: Path):
    file = tmp_path / "shop.yml"
    flags = ("--resolve-image=never", "-c", str(file), "shop")
    file.write_text(SHOP.replace("WORD", "hunter1").replace("TEAM", "red"))
    await pyswarm("stack", "deploy", "--detach", *flags)
    file.write_text(SHOP.replace("WORD", "hunter2").replace("TEAM", "blue"))

    planned = await pyswarm.run("stack", "plan", *flags)
    assert planned.exit == CHANGES
    assert "    TaskTemplate.ContainerSpec.Env.DATABASE_URL changed\n" in planned.stdout
    assert '    Labels.team: "red" -> "blue"\n' in planned.stdout
    assert planned.stdout.count(" changed\n") == FIELDS
    shown = await pyswarm.run("stack", "plan", "--show-values", *flags)
    assert (shown.exit, shown.stdout.count("hunter1"), shown.stdout.count("hunter2")) == (CHANGES, FIELDS, FIELDS)

    deployed = await pyswarm("stack", "deploy", "--detach", *flags)
    restored = await pyswarm("stack", "rollback", "--detach", "shop")
    history = await pyswarm("service", "history", "--since", str(START // SECOND), "shop_web")
    assert all("Env.DATABASE_URL changed" in result.stdout for result in (restored, history))
    for result in (planned, deployed, restored, history):
        assert "hunter" not in result.stdout + result.stderr
    assert "hunter2" in (await pyswarm("stack", "rollback", "--detach", "--show-values", "shop")).stdout
