"""The settings of volumes, which users give as labels."""

import hashlib
import json
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from difflib import get_close_matches
from enum import StrEnum
from functools import lru_cache, partial
from itertools import islice, pairwise
from typing import Any

from core.clock import SECOND
from core.errors import InvalidArgument
from core.model import Mount, MountType, TaskSpec, VolumeOptions
from core.model.volumes import BACKUP_LABEL
from core.settings.cron import schedule_of
from core.settings.cron_times import Schedule
from core.settings.label_families import Family, boolean, setting
from core.units import parse_duration

NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]*")
MAX_NAME = 255

PREFIX = "pyswarm.volume."
PLACEMENT = PREFIX + "placement"
SHARING = PREFIX + "sharing"
GROUP = PREFIX + "group"
BACKUP = BACKUP_LABEL
BACKUP_MODE = PREFIX + "backup-mode"
BACKUP_BEFORE = PREFIX + "backup-before"
BACKUP_ON_MIGRATION = PREFIX + "backup-on-migration"
STANDBY = PREFIX + "standby"
FROM_IMAGE = PREFIX + "from-image"
MOVE_ON_DRAIN = "pyswarm.move-volumes"
"""If a drained node has this label with the value `true`, all its volumes move to other nodes."""

RSYNC, RESTIC = "rsync", "restic"
"""The values of `NodeDescription.volume_features`: the programs that a node has."""

TEAMS_MIN_KEEP = "7d"
"""The minimum retention of teams' volumes on a backup target that sets none."""
SHORTEST_INTERVAL = 10 * SECOND
_LONGEST_PATH_IN_NAME = 100
_DAY = 24 * 3600 * SECOND
_SAMPLED_INTERVALS = 10
_OFF = "off"
_OPTION_START = re.compile(r" (?=[^ =]*=)")
_DAYS = re.compile(r"([0-9]{1,4})([dw])")
_KEEP = re.compile(r"([0-9]{1,6})([hdwmy]?)")
_PERIODS = {"": "last", "h": "hourly", "d": "daily", "w": "weekly", "m": "monthly", "y": "yearly"}
_BACKUP_EXAMPLE = "write it like `offsite every=1h keep=24h,7d,4w`, `offsite cron=30 2 * * * timezone=UTC`, or `off`"
_STANDBY_EXAMPLE = "write it like `5m` or `5m node=w2`, or `off`"


class Policy(StrEnum):
    """Where a task runs if the home of its volume cannot take it."""

    PIN = "pin"
    """It waits for the home."""
    MOVE = "move"
    """Like PIN, but a drain takes the volume to another node."""
    PREFER = "prefer"
    """It starts elsewhere with an empty volume, and the cluster warns."""
    ANY = "any"
    """The volume is not bound, as in Swarm."""

    @property
    def waits(self) -> bool:
        return self in (Policy.PIN, Policy.MOVE)


class Sharing(StrEnum):
    ONE = "one"
    ALL = "all"


class FromImage(StrEnum):
    """Selects how a node handles an image's changed files that a volume hides."""

    WARN = "warn"
    ADD = "add"
    IGNORE = "ignore"


class BackupMode(StrEnum):
    PAUSE = "pause"
    STOP = "stop"
    LIVE = "live"


class BackupState(StrEnum):
    """Whether a backup can be read without the volume's home."""

    READABLE = "readable"
    UNREADABLE = "unreadable"
    UNCHECKED = "unchecked"


@dataclass(frozen=True, slots=True)
class BackupPlan:
    target: str
    every: int = _DAY
    keep: Mapping[str, int] = field(default_factory=dict)
    """Maps restic's periods, such as `last` and `daily`, to numbers of snapshots. If empty, all snapshots are kept."""
    cron: str = ""
    """A cron expression, which takes the place of `every`."""
    timezone: str = "UTC"

    @property
    def schedule(self) -> Schedule | None:
        if not self.cron:
            return None
        return schedule_of(self.cron, self.timezone)

    @property
    def mean_interval(self) -> int:
        if (schedule := self.schedule) is None:
            return self.every
        times = list(islice(schedule.times_after(0), _SAMPLED_INTERVALS + 1))
        return (times[-1] - times[0]) // _SAMPLED_INTERVALS


@dataclass(frozen=True, slots=True)
class StandbyPlan:
    every: int
    node: str = ""
    """A hostname or id; if empty, the cluster chooses a node."""


def path_as_name(path: str) -> str:
    """Return the end of a path as a part of a volume's name, such as `var-www-html`."""
    return "-".join(re.findall("[A-Za-z0-9_]+", path[-_LONGEST_PATH_IN_NAME:]))


def is_name(text: str) -> bool:
    return len(text) <= MAX_NAME and NAME.fullmatch(text) is not None


def check_name(name: str) -> None:
    """Raise InvalidArgument unless a volume can have this name."""
    if not is_name(name):
        raise InvalidArgument(f"{name!r} is not a valid volume name: use letters, digits, '_', '.' and '-'")


def own_labels(labels: Mapping[str, str]) -> dict[str, str]:
    """Return the labels that are settings."""
    return {key: value for key, value in labels.items() if key.startswith(PREFIX)}


def without_volume_settings(spec: TaskSpec) -> TaskSpec:
    """Return `spec` without the labels that are settings of volumes. A change of these labels restarts no task.

    Only `from-image=add` stays, because it takes effect at a task's start.
    """

    def plain(mount: Mount) -> Mount:
        if mount.volume is None:
            return mount
        labels = {key: value for key, value in mount.volume.labels.items() if not key.startswith(PREFIX)}
        if from_image(mount) is FromImage.ADD:
            labels[FROM_IMAGE] = FromImage.ADD
        return replace(mount, volume=replace(mount.volume, labels=frozendict(labels)))

    return replace(spec, container=replace(spec.container, mounts=tuple(map(plain, spec.container.mounts))))


def from_image(mount: Mount) -> FromImage:
    """Return the volume's setting, or IGNORE unless the mount is a writable named volume that an image may fill."""
    options = mount.volume or VolumeOptions()
    if mount.type is not MountType.VOLUME or not mount.source or mount.read_only or options.no_copy or mount.files:
        return FromImage.IGNORE
    return settings_of(options.labels).from_image


def parse_policy(text: str) -> Policy:
    """Raises InvalidArgument."""
    return _choice(Policy, text)


def options_digest(driver: str, options: Mapping[str, str]) -> str:
    """Return a digest of a volume's driver and options, which may contain passwords.

    Return an empty string for the driver `local` without options.
    """
    driver = driver.removesuffix(":latest") or "local"
    if driver == "local" and not options:
        return ""
    return hashlib.sha256(json.dumps([driver, sorted(options.items())]).encode()).hexdigest()[:8]


def _choice[E: StrEnum](kind: type[E], text: str) -> E:
    try:
        return kind(text.strip().lower())
    except ValueError:
        *others, last = kind
        raise InvalidArgument(f"use {', '.join(others)} or {last}") from None


def parse_backup(text: str) -> BackupPlan | None:
    """Return None for `off`. Raises InvalidArgument."""
    if _is_off(text):
        return None
    target, options = _words(text, ("every", "keep", "cron", "timezone"), _BACKUP_EXAMPLE)
    if _is_off(target):
        raise InvalidArgument(f"{_OFF} takes no options: to keep the backups, name a target in its place")
    if "every" in options and "cron" in options:
        raise InvalidArgument("give either every or cron, not both")
    if "timezone" in options and "cron" not in options:
        raise InvalidArgument("timezone needs a schedule, such as cron=30 2 * * *")
    every = _interval(options["every"]) if "every" in options else _DAY
    keep = _retention(options["keep"]) if "keep" in options else {}
    plan = BackupPlan(target, every, keep, options.get("cron", ""), options.get("timezone", "UTC"))
    if (schedule := plan.schedule) is not None:
        times = islice(schedule.times_after(0), 7)  # more than fit into a minute
        if any(later - earlier < SHORTEST_INTERVAL for earlier, later in pairwise(times)):
            raise InvalidArgument("the scheduled times must be at least 10s apart")
    return plan


def _standby(text: str) -> StandbyPlan | None:
    if _is_off(text):
        return None
    every, options = _words(text, ("node",), _STANDBY_EXAMPLE)
    return StandbyPlan(_interval(every), options.get("node", ""))


def _is_off(text: str) -> bool:
    return text.strip().lower() in (_OFF, "false")  # YAML 1.1 reads `off` as false


def _words(text: str, keys: tuple[str, ...], example: str) -> tuple[str, dict[str, str]]:
    """Split `FIRST KEY=VALUE ...`. Only the value of `cron` can have spaces, and quotes around it."""
    first, *rest = _OPTION_START.split(" ".join(re.sub(r"\s*,\s*", ",", text).split()))
    options = {key.lower(): value for key, _, value in (word.partition("=") for word in rest)}
    if "cron" in options:
        options["cron"] = options["cron"].strip("\"' ")
    words = [first, *(value for key, value in options.items() if key != "cron")]
    if "=" in first or len(options) < len(rest) or options.keys() - keys:
        raise InvalidArgument(example)
    if not first or not all(options.values()) or any(" " in word for word in words):
        raise InvalidArgument(example)
    return first, options


def _interval(text: str) -> int:
    if days := _DAYS.fullmatch(text.lower()):
        interval = int(days[1]) * _DAY * (7 if days[2] == "w" else 1)
    else:
        interval = parse_duration(text.lower())
    if interval < SHORTEST_INTERVAL:
        raise InvalidArgument("the interval must be at least 10s")
    return interval


def parse_min_keep(text: str) -> dict[str, int]:
    """Return the counts of a minimum retention; none for `off` or an empty text. Raises InvalidArgument."""
    if not text or _is_off(text):
        return {}
    with suppress(InvalidArgument):
        counts = _retention(text)
        if "last" not in counts:  # a quick series of backups would displace these
            return counts
    raise InvalidArgument(
        f"invalid minimum retention {text!r}: give numbers of hours, days, weeks, months or years (h, d, w, m, y), "
        "such as 7d,4w, or off"
    )


def _retention(text: str) -> dict[str, int]:
    found = [_KEEP.fullmatch(part) for part in text.lower().split(",")]
    keep = {_PERIODS[match[2]]: int(match[1]) for match in found if match is not None}
    if len(keep) < len(found) or not all(keep.values()):
        raise InvalidArgument(
            "keep takes numbers of snapshots, such as 24h,7d,4w for 24 hourly, 7 daily and 4 weekly ones; "
            "m is monthly, y yearly, and a plain number counts the newest snapshots"
        )
    return keep


@dataclass(frozen=True, slots=True)
class Settings:
    """`placement` is None for the cluster's default. A setting without a form has no flag."""

    # fmt: off
    placement: Policy | None = setting(PLACEMENT, parse_policy, "|".join(Policy),
        "What a task does if the volume's node cannot run it. pin: wait. move: wait, but a drain moves the volume. "
        "prefer: start elsewhere with an empty volume, and warn. any: start anywhere, as in Swarm.")
    sharing: Sharing = setting(SHARING, partial(_choice, Sharing), "|".join(Sharing),
        "With all, a start-first update runs two tasks on the volume.", default="one")
    group: str = setting(GROUP, str, "",
        "A new volume gets the home of the others in its group, if its task can run there.", default="", values="text")
    backup: BackupPlan | None = setting(BACKUP, parse_backup, "plan",
        "A backup target with an interval or a cron schedule, and the snapshots to keep, like "
        "'offsite every=1h keep=24h,7d,4w' or 'offsite cron=30 2 * * * timezone=Europe/Berlin', or off. The default "
        "is the plan of `pyswarm update --backup`.",
        values="`TARGET [every=INTERVAL] [keep=COUNTS]`, `TARGET cron=SCHEDULE [timezone=ZONE] [keep=COUNTS]`, `off`")
    backup_mode: BackupMode = setting(BACKUP_MODE, partial(_choice, BackupMode), "|".join(BackupMode),
        "Whether the containers are paused, stopped or left running while the data is copied.", default="pause")
    backup_before: str = setting(BACKUP_BEFORE, str, "command",
        "A shell command to run in the container before each backup.", default="")
    backup_on_migration: bool | None = setting(BACKUP_ON_MIGRATION, boolean, "true|false",
        "Whether a release backs up the volume before a migration or a database's new image, and fails if the backup "
        "fails. The default is true for a volume with backups.")
    standby: StandbyPlan | None = setting(STANDBY, _standby, "plan",
        "Keep a copy on a second node, and renew it at an interval, like 5m or '5m node=w2', or off.", default=_OFF,
        values="`INTERVAL [node=NODE]`, `off`")
    from_image: FromImage = setting(FROM_IMAGE, partial(_choice, FromImage), "",
        "Whether a new image's [files at the mount's target](volumes.md#files-of-the-image) cause a warning, are added "
        "to the volume, or are ignored.", default="warn", values="`warn`, `add`, `ignore`")
    # fmt: on


class _VolumeFamily(Family[Settings]):
    def parse(self, label: str, text: str) -> Any:
        if label not in self._names:
            (similar,) = get_close_matches(label.lower(), self._names, n=1, cutoff=0)
            raise InvalidArgument(f"unknown volume label {label}: did you mean {similar}?")
        try:
            return self._fields[self._names[label]].parse(text)
        except InvalidArgument as error:
            raise InvalidArgument(f"invalid volume label {label}={text!r}: {error.message}") from None


FAMILY: Family[Settings] = _VolumeFamily("volume", PREFIX, Settings)
check_labels = FAMILY.read


def settings_of(labels: Mapping[str, str]) -> Settings:
    """Return the settings. Invalid labels are skipped, because stored labels can be unchecked."""
    return _valid_settings(tuple(own_labels(labels).items()))


@lru_cache(maxsize=1024)
def _valid_settings(labels: tuple[tuple[str, str], ...]) -> Settings:
    return FAMILY.read({label: text for label, text in labels if FAMILY.valid({label: text})}) or Settings()
