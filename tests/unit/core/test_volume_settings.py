import pytest

from core.clock import SECOND
from core.errors import InvalidArgument
from core.settings.volumes import (
    BACKUP,
    PLACEMENT,
    STANDBY,
    BackupPlan,
    Policy,
    Settings,
    StandbyPlan,
    check_labels,
    settings_of,
)


def test_settings_ignore_case_and_spaces():
    labels = {PLACEMENT: " Move", BACKUP: "offsite  Every=1D keep=3, 24h,7D", STANDBY: "5m node=w2", "other": "x"}
    check_labels(labels)
    assert settings_of(labels) == Settings(
        placement=Policy.MOVE,
        backup=BackupPlan("offsite", 24 * 3600 * SECOND, {"last": 3, "hourly": 24, "daily": 7}),
        standby=StandbyPlan(300 * SECOND, "w2"),
    )


@pytest.mark.parametrize(
    "text",
    [
        "offsite cron=30 2,14 * * MON-FRI timezone=Europe/Berlin keep=3,7d",
        "offsite keep=3, 7d Timezone=Europe/Berlin CRON=30  2, 14 * * MON-FRI ",
        'offsite cron="30 2,14 * * MON-FRI" keep=3,7d timezone=Europe/Berlin',
    ],
)
def test_cron_schedule_of_a_backup_ends_at_the_next_key(text):
    plan = BackupPlan("offsite", keep={"last": 3, "daily": 7}, cron="30 2,14 * * MON-FRI", timezone="Europe/Berlin")
    assert settings_of({BACKUP: text}).backup == plan


@pytest.mark.parametrize(
    ("key", "value", "advice"),
    [
        (PLACEMENT, "sticky", "use pin, move, prefer or any"),
        (BACKUP, "", "write it like"),
        (BACKUP, "every=1h", "write it like"),
        (BACKUP, "offsite evry=1h", "write it like"),
        (BACKUP, "offsite every=1h every=2h", "write it like"),
        (BACKUP, "offsite keep=0d", "keep takes numbers"),
        (BACKUP, "offsite keep=7d,8d", "keep takes numbers"),
        (BACKUP, "offsite daily", "write it like"),
        (BACKUP, "offsite cron=", "write it like"),
        (BACKUP, "offsite cron=30 2 * *", "give minute, hour"),
        (BACKUP, "offsite cron=0 0 30 2 *", "never occurs"),
        (BACKUP, "offsite cron=@daily timezone=Berlin", "unknown time zone"),
        (BACKUP, "offsite cron=@daily every=1h", "either every or cron"),
        (BACKUP, "offsite timezone=UTC", "needs a schedule"),
        (BACKUP, "offsite cron=0,11,22,33,44,55 * * * * *", "at least 10s apart"),
        (STANDBY, "5m node=w2 w3", "write it like"),
        (STANDBY, "1s", "at least 10s"),
        (STANDBY, "5", "invalid duration"),
    ],
)
def test_invalid_value_is_refused_but_does_not_break_stored_labels(key, value, advice):
    with pytest.raises(InvalidArgument, match=advice):
        check_labels({key: value})
    assert settings_of({key: value}) == Settings()
