"""The commands that could delete backups, lock them, or restore those of another cluster."""

import asyncio
import json
from dataclasses import replace

import pytest

from core.clock import SECOND
from core.model import BackupSnapshot, BackupTarget, Mount, MountType, Volume, VolumeAction, VolumeJobKind, VolumeRuns
from core.settings.volumes import BACKUP
from manager.storage.volumes.orders import orders_for
from tests.support.memory.volume_agents import VolumeAgents, run_database

DAY = 24 * 3600 * SECOND
STACK = """
services:
  web: {image: busybox, secrets: [keys]}
secrets:
  keys: {name: keys, file: %s}
"""


@pytest.fixture
async def agents(cluster) -> VolumeAgents:
    """The volume `data` has a backup of each of ten days on `nas`; the id of the newest is aaaa0000."""
    agents = await run_database(cluster, Mount(type=MountType.VOLUME, source="data", target="/data"))
    await agents.command(VolumeAction.UPDATE, labels={BACKUP: "nas keep=30"})
    now, tag = cluster.clock.now(), volume_of(agents).data_tag
    history = tuple(BackupSnapshot(f"aaaa000{age}", now - age * DAY, tag=tag) for age in reversed(range(10)))
    await agents.follow_orders(2, snapshots=history)
    return agents


def volume_of(agents: VolumeAgents) -> Volume:
    return agents.cluster.store.named(Volume, "data")


def job_of(agents: VolumeAgents, kind: VolumeJobKind):
    (job,) = (job for job in orders_for(agents.cluster.store, agents["w1"].id).jobs if job.kind is kind)
    return job


async def test_only_requested_backups_are_manual_and_the_list_marks_them(pyswarm, agents):
    await agents.command(VolumeAction.BACKUP)
    assert job_of(agents, VolumeJobKind.BACKUP).is_manual
    await agents.follow_orders(2, snapshots=(replace(volume_of(agents).newest_snapshot, is_manual=True),))
    assert (await pyswarm("volume", "backups", "--format={{.Note}}", "data")).lines == ["manual"]
    agents.cluster.clock.advance(DAY)
    await agents.command(VolumeAction.UPDATE, labels={BACKUP: "nas every=1h"})
    assert not job_of(agents, VolumeJobKind.BACKUP).is_manual


async def test_second_cluster_is_reported_and_its_snapshots_are_not_restored(pyswarm, agents):
    own = volume_of(agents).snapshots[-1]
    staging = BackupSnapshot("bbbb0000", own.at + SECOND, tag="staging-1")
    await agents.command(VolumeAction.BACKUP)
    await agents.follow_orders(2, snapshots=(own, staging))
    shown = await pyswarm("volume", "backups", "data")
    assert shown.lines[-1].endswith("of another cluster or a removed volume")
    assert "another cluster also backs up a volume data to nas" in shown.stderr
    started = await pyswarm("volume", "restore", "--detach", "data")
    assert "aaaa0000" in started.stdout
    job = job_of(agents, VolumeJobKind.RESTORE)
    assert (job.tag, job.data_at) == (own.tag, own.at)


async def test_shorter_history_is_announced(pyswarm, agents):
    async def warning_for(plan: str) -> str:
        return (await pyswarm("volume", "update", "--backup", plan, "data")).stderr

    assert "WARNING" not in await warning_for("nas keep=40")
    assert "only go back about 40m" in await warning_for("nas every=1m keep=40")
    assert "deletes 2 more snapshots: aaaa0009 of " in await warning_for("nas keep=9")


async def test_shorter_history_of_the_cluster_is_announced(pyswarm, agents, cluster):
    await pyswarm("update", "--backup", "nas keep=4w")
    target = cluster.store.named(BackupTarget, "nas")
    await cluster.write(lambda tx: tx.update(replace(target, cluster_backup=VolumeRuns(data_at=1))))
    assert "the cluster only go back about 3 days" in (await pyswarm("update", "--backup", "nas keep=3")).stderr


async def test_minimum_outlasts_keep_until_it_is_lowered(pyswarm, agents):
    assert "such as 7d,4w" in (await pyswarm.run("volume", "target", "update", "--min-keep=7", "nas")).stderr
    await pyswarm("volume", "target", "update", "--min-keep=7d", "nas")
    assert json.loads((await pyswarm("volume", "target", "inspect", "nas")).stdout)[0]["Spec"]["MinKeep"] == "7d"
    assert "deletes 4 more snapshots" in (await pyswarm("volume", "update", "--backup=nas keep=1", "data")).stderr
    await agents.command(VolumeAction.BACKUP)
    job = job_of(agents, VolumeJobKind.BACKUP)
    assert (job.min_keep, job.labels[BACKUP]) == ("7d", "nas keep=1")
    await agents.follow_orders(snapshots=volume_of(agents).snapshots)
    assert "deletes 6 more snapshots" in (await pyswarm("volume", "target", "update", "--min-keep=off", "nas")).stderr


@pytest.mark.parametrize(
    ("data", "message"),
    [
        ("RESTIC_PASSWORD=hunter2", "volume target update --secret NEW_SECRET --key-added nas"),
        ("RESTIC_PASSWORD=x # hunter2", "would lock its backups"),
        ("AWS_ACCESS_KEY_ID=hunter2", "add a line RESTIC_PASSWORD"),
        ("RESTIC_PASSWORD=x\nSSH_KEY=/root/.ssh/hunter2", "base64 -w0"),
    ],
)
async def test_secret_update_cannot_lock_the_backups(data, message, pyswarm, agents, cluster):
    refused = await pyswarm.run("secret", "update", "keys", "-", stdin=data)
    assert refused.exit == 1
    assert message in refused.stderr
    assert "hunter2" not in refused.stderr
    assert cluster.store.secret_by_name("keys").spec.data == b"RESTIC_PASSWORD=x"


async def test_deployment_changes_other_lines_but_not_the_password(pyswarm, agents, cluster, tmp_path):
    async def deploy(data: str):
        (tmp_path / "keys").write_text(data)
        flags = ("-d", "--resolve-image=never", "-c", "-")
        return await pyswarm.run("stack", "deploy", *flags, "shop", stdin=STACK % (tmp_path / "keys"))

    await pyswarm("secret", "update", "--label-add", "com.docker.stack.namespace=shop", "keys")
    assert "would lock its backups" in (await deploy("RESTIC_PASSWORD=y")).stderr
    assert cluster.store.service_by_name("shop_web") is None
    assert (await deploy("RESTIC_PASSWORD='x'\nAWS_ACCESS_KEY_ID=new")).exit == 0
    assert cluster.store.secret_by_name("keys").spec.data.endswith(b"=new")


async def test_target_takes_another_password_only_after_a_confirmation(pyswarm, agents, cluster):
    await pyswarm("secret", "create", "new", "-", stdin="RESTIC_PASSWORD=y")
    twin = await pyswarm("volume", "target", "create", "--secret=new", "twin", "/nas/")
    assert "another password than keys, which opens the existing backups on nas" in twin.stderr
    refused = await pyswarm.run("volume", "target", "update", "--secret=new", "nas")
    assert "`restic -r /nas/NAME key add` for each repository, then add --key-added" in refused.stderr
    assert cluster.store.named(BackupTarget, "nas").spec.secret == "keys"
    await pyswarm("volume", "target", "update", "--secret=new", "--key-added", "nas")
    await agents.command(VolumeAction.UPDATE, labels={BACKUP: "off"})
    assert "only the password in the secret new opens them" in (await pyswarm("volume", "target", "rm", "nas")).stderr


async def test_new_target_warns_of_a_false_comment_and_of_the_ssh_key(pyswarm, cluster):
    await pyswarm("secret", "create", "keys", "-", stdin="B2_A='a' # note\nB2_B=a#b\nRESTIC_PASSWORD=hunter2 # note")
    warnings = (await pyswarm("volume", "target", "create", "--secret=keys", "nas", "sftp:me@nas:/b")).stderr
    assert warnings.count("are part of the value") == 1
    assert "in line 3 of the secret keys" in warnings
    assert "root's SSH key, which is lost with them" in warnings
    assert "hunter2" not in warnings


async def test_vanished_snapshots_fail_backups_and_status_until_the_loss_is_accepted(pyswarm, agents):
    async def back_up():
        command = asyncio.create_task(pyswarm.run("volume", "backup", "data"))
        while not command.done():
            await agents.follow_orders()  # reports only the new snapshot
            await asyncio.wait([command], timeout=0.03)
        return command.result()

    failed = await back_up()
    assert (failed.exit, "earlier ones have vanished from nas (10 in all)" in failed.stderr) == (1, True)
    assert "are damaged, or have vanished from nas: " in (await pyswarm("volume", "backups", "data")).stderr
    status = await pyswarm.run("status")
    assert (status.exit != 0, "pyswarm volume target accept-loss nas" in status.stdout) == (True, True)
    assert (await pyswarm.run("volume", "target", "accept-loss", "other")).exit == 1
    await pyswarm("volume", "target", "accept-loss", "nas")
    assert (await back_up()).exit == 0
    assert "vanished" not in (await pyswarm.run("status")).stdout
