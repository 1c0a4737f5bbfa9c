"""A deployer cannot erase the backups of a team's volume, and lists only those of the team."""

import json
from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import (
    BackupSnapshot,
    BackupTarget,
    BackupTargetSpec,
    Secret,
    SecretSpec,
    Team,
    Volume,
    VolumeRuns,
    VolumeSpec,
)
from core.settings.volumes import BACKUP
from tests.api.gateway.calls import call

DAY = 24 * 3600 * SECOND


async def test_volume_of_a_team_keeps_a_week_and_only_admins_change_that(gateway, cluster):
    now = cluster.clock.now()
    history = tuple(BackupSnapshot(f"aaaa000{age}", now - age * DAY, tag="v-1") for age in reversed(range(10)))
    spec = VolumeSpec("shop_data", {BACKUP: "nas keep=30"})
    volume = Volume("v", spec=spec, node_id="w1", has_data=True, backup=VolumeRuns(place="nas"), snapshots=history)
    team = cluster.store.named(Team, "shop")
    await cluster.write(lambda tx: tx.update(replace(team, spec=replace(team.spec, allow=("backup:nas",)))))
    await cluster.write(lambda tx: tx.create(BackupTarget("t", spec=BackupTargetSpec("nas", {}, "/nas", "keys"))))
    await cluster.write(lambda tx: tx.create(volume))
    ana = await gateway.session(await gateway.add_user("ana", "deployer:shop"))

    update = {"Name": "shop_data", "Action": "update", "Body": {"Labels": {BACKUP: "nas keep=1"}}}
    _, text = await call(ana, "POST", "/pyswarm/hazards", {"Volumes": [update]})
    (hazard,) = json.loads(text)
    assert "the next scheduled backup" in hazard["Message"]
    assert "deletes 3 more snapshots" in hazard["Message"]
    status, _ = await call(ana, "POST", "/pyswarm/backup-targets/nas/update", {"Name": "nas", "MinKeep": "off"})
    assert status == 403


@pytest.mark.programs("restic")
async def test_deployer_lists_the_backups_of_the_teams_volumes_on_the_teams_targets(gateway, cluster, tmp_path):
    team = cluster.store.named(Team, "shop")

    def add_targets(tx):
        tx.update(replace(team, spec=replace(team.spec, allow=("backup:nas",))))
        tx.create(Secret("s", spec=SecretSpec("keys", data=b"RESTIC_PASSWORD=x")))
        for name in ("nas", "private"):
            tx.create(BackupTarget(f"id-{name}", spec=BackupTargetSpec(name, {}, str(tmp_path / name), "keys")))

    await cluster.write(add_targets)
    ana = await gateway.session(await gateway.add_user("ana", "deployer:shop"))
    for name, target, expected in (("shop_gone", "nas", 200), ("wiki_gone", "nas", 403), ("shop_gone", "private", 404)):
        status, text = await call(ana, "GET", f"/pyswarm/volumes/{name}/backups?target={target}")
        assert status == expected, text
