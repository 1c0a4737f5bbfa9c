"""The metrics of volumes, from the store of a manager with real controllers."""

from types import SimpleNamespace

from core.clock import SECOND
from core.model import LocalState, LocalVolume, NodeState, VolumeAction, VolumeJobKind
from manager.routing.traffic import TrafficTable
from tests.support.memory.volume_cluster import VolumeCluster, mount, using
from tests.support.metrics import observed, shown, volume_values

HOUR = 3600 * SECOND
HEALTHY = {"home_up": 1, "missing": 0, "size_bytes": 0, "started_without_data": 0, "transfer_active": 0}


async def test_manager_exports_the_size_of_a_volume_with_its_name_and_home():
    cluster = VolumeCluster()
    cluster.deploy(using())
    volume = cluster.volume()
    cluster.report_volumes(volume.node_id, volumes=(LocalVolume("data", volume.id, 1, size=4096),))
    manager = SimpleNamespace(is_leader=False, store=cluster.store, traffic=TrafficTable(cluster.store))
    found = await shown(observed(manager=manager))
    assert found[f'swarm_volume_size_bytes{{home="{volume.hostname}",volume="data"}}'] == 4096


def test_pinned_volume_shows_a_move_a_loss_and_a_home_that_is_down():
    cluster = VolumeCluster()
    cluster.deploy(using())
    assert volume_values(cluster) == HEALTHY
    cluster.command(VolumeAction.MOVE)
    assert volume_values(cluster) == {**HEALTHY, "transfer_active": 1}
    cluster.finish_move()
    volume = cluster.volume()
    cluster.report_volumes(volume.node_id, volumes=(LocalVolume("data", volume.id, 2, LocalState.MISSING),))
    assert volume_values(cluster) == {**HEALTHY, "missing": 1}
    cluster.set_state(volume.node_id, NodeState.DOWN)
    assert volume_values(cluster)["home_up"] == 0
    cluster.command(VolumeAction.UPDATE, labels={"pyswarm.volume.placement": "any"})
    assert volume_values(cluster) == {}


def test_start_without_the_data_counts_until_the_user_accepts_it():
    cluster = VolumeCluster("prefer")
    cluster.deploy(using())
    cluster.set_state(cluster.volume().node_id, NodeState.DOWN)
    cluster.follow()
    assert volume_values(cluster) == {**HEALTHY, "started_without_data": 1}
    cluster.command(VolumeAction.ADOPT, node=cluster.volume().node_id)
    assert volume_values(cluster) == HEALTHY


def test_backups_and_standby_copies_show_their_time_interval_and_failures():
    cluster = VolumeCluster()
    cluster.add_target()
    cluster.deploy(using(mount(backup="offsite every=4h", standby="1h")))
    cluster.respond(VolumeJobKind.BACKUP, is_done=True, data_at=cluster.now)
    cluster.respond(VolumeJobKind.RECEIVE, is_done=True, error="the disk is full")
    assert volume_values(cluster, later=2 * HOUR) == {
        **HEALTHY,
        "backup_data_timestamp_seconds": cluster.volume().backup.data_at / SECOND,
        "backup_interval_seconds": 4 * 3600,
        "backup_failures": 0,
        "backup_pause_seconds": 0,
        "backup_overdue": 0,
        "backup_unreadable": 0,
        "standby_data_timestamp_seconds": 0,
        "standby_interval_seconds": 3600,
        "standby_failures": 1,
        "standby_pause_seconds": 0,
        "standby_overdue": 1,
    }
    assert volume_values(cluster, later=7 * HOUR)["backup_overdue"] == 1


def test_backup_with_a_cron_schedule_has_the_interval_of_its_next_two_times():
    cluster = VolumeCluster()  # at 22:13 UTC
    cluster.add_target()
    cluster.deploy(using(mount(backup="offsite cron=0 2,8 * * *")))
    now, later = volume_values(cluster), volume_values(cluster, later=5 * HOUR)
    assert (now["backup_interval_seconds"], now["backup_overdue"]) == (6 * 3600, 0)
    assert (later["backup_interval_seconds"], later["backup_overdue"]) == (18 * 3600, 1)
