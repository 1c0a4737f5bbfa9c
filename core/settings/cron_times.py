"""Computes the times of a cron expression in a time zone. Times are nanoseconds since the epoch.

Daylight saving time follows the rules of Debian's cron. If the minute or the hour begins with `*`, the schedule follows
the clock: it has no times in a skipped hour, and has them twice in a repeated hour. Any other schedule has a skipped
time at the end of the skipped hour, and a repeated time only once.

cronsim gets only times without a zone. With a zone, it ignores these rules for six fields, and loses times where the
clocks change by 30 minutes.
"""

import re
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, tzinfo
from functools import lru_cache
from itertools import takewhile
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from cronsim import CronSim, CronSimError

from core.clock import SECOND
from core.errors import InvalidArgument
from core.words import shortened

_ALIASES = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}
_FIELDS = {"second": 60, "minute": 60, "hour": 24, "day of month": 31, "month": 12, "day of week": 7}
"""The number of values of each field."""
_MAX_LENGTH = 500
_SEARCHED_YEARS = 50
_EXAMPLE_TIME = 1_767_225_600 * SECOND
"""The start of 2026. A schedule without a time in the `_SEARCHED_YEARS` after it is refused."""
_ZONE = re.compile(r"[A-Z][\w+-]{0,30}(/[A-Z][\w+-]{0,30}){0,2}", re.ASCII)
"""Excludes `localtime`, which is the host's own zone, and so differs between managers."""


@dataclass(frozen=True, slots=True)
class Schedule:
    fields: str
    """Five or six fields in cronsim's syntax."""
    zone: tzinfo

    def times_after(self, time: int) -> Iterator[int]:
        """Yield the scheduled times that are later than `time`, in ascending order."""
        latest = time // SECOND
        for second in self._seconds_around(latest):
            if second > latest:
                latest = second
                yield second * SECOND

    def rest_after(self, time: int) -> int:
        """Return half the distance (ns) to the next time. A step of the clock must not start a run any sooner."""
        return max(0, self.next_after(time) - time) // 2

    def next_after(self, time: int) -> int:
        """Return the first scheduled time that is later than `time`, or 0 if there is none."""
        return next(self.times_after(time), 0)

    def latest(self, first: int, end: int) -> int:
        """Return the last scheduled time from `first` to `end`. `first` counts as a scheduled time."""
        span = SECOND
        while True:  # searches backwards, because a long outage can contain millions of times
            begin = max(first, end - span)
            found = max(takewhile(lambda time: time <= end, self.times_after(begin)), default=first)
            if found > first or begin == first:
                return found
            span *= 4

    def _seconds_around(self, second: int) -> Iterator[int]:
        """Yield scheduled times in seconds, without descending. The first ones may be earlier than `second`."""
        minute, hour = self.fields.split()[-5:-3]
        follows_clock = minute.startswith("*") or hour.startswith("*")
        start = datetime.fromtimestamp(second, self.zone).replace(tzinfo=None)
        if follows_clock:  # in an hour that will be repeated, earlier local times come again
            early, late = self._readings(start)
            start -= timedelta(seconds=late - early)
        repeated: deque[int] = deque()
        year = start.year
        for local in CronSim(self.fields, start):
            early, late = self._readings(local)
            if early > late and follows_clock:
                if local.year > year + _SEARCHED_YEARS:
                    break
                continue
            while repeated and repeated[0] < early:
                yield repeated.popleft()
            if early < late and follows_clock:
                repeated.append(late)
            year = local.year
            yield early if early <= late else self._end_of_gap(local)
        yield from repeated

    def _readings(self, local: datetime) -> tuple[int, int]:
        """Return a local time in seconds since the epoch, by the offsets before and after a change of the clocks.

        The first value is lower for a repeated time, and higher for a skipped time.
        """
        early, late = (int(local.replace(tzinfo=self.zone, fold=fold).timestamp()) for fold in (0, 1))
        return early, late

    def _end_of_gap(self, local: datetime) -> int:
        local = local.replace(second=0)
        while (readings := self._readings(local))[0] > readings[1]:
            local += timedelta(minutes=1)
        return readings[0]


def parse_zone(name: str) -> tzinfo:
    """Return the time zone with this IANA name. Raise InvalidArgument."""
    if name == "UTC":
        return UTC
    if _ZONE.fullmatch(name):
        with suppress(ZoneInfoNotFoundError, ValueError, OSError):
            return ZoneInfo(name)
    raise InvalidArgument(f"unknown time zone {shortened(name, 80)!r}: use a name such as Europe/Berlin or UTC")


@lru_cache(maxsize=4096)
def parse_schedule(text: str, zone: tzinfo) -> Schedule:
    """Return the schedule of a cron expression. Raise InvalidArgument if it is malformed or has no times."""
    fields = _ALIASES.get(text.lower(), text).replace("?", "*")
    invalid = f"invalid schedule {shortened(text, 80)!r}"
    if len(fields.split()) not in (5, 6) or len(fields) > _MAX_LENGTH:
        raise InvalidArgument(
            f"{invalid}: give minute, hour, day of month, month and day of week, such as '30 2 * * *', optionally "
            "with the second in front; or @hourly, @daily, @weekly, @monthly or @yearly"
        )
    for (name, size), field in zip(reversed(_FIELDS.items()), reversed(fields.split()), strict=False):
        # cronsim accepts `*/90` minutes, which then means every hour.
        if any(int(step) > size for step in re.findall(r"/([0-9]+)", field)):
            raise InvalidArgument(f"{invalid}: a step counts only within its field; for the {name}, use at most {size}")
    schedule = Schedule(fields, zone)
    try:
        if schedule.next_after(_EXAMPLE_TIME):
            return schedule
    except CronSimError as error:
        field = str(error).removeprefix("Bad ").replace("-", " ")
        hint = "; it has six fields, so it begins with the seconds" if len(fields.split()) == 6 else ""
        raise InvalidArgument(f"{invalid}: correct the {field}, which is malformed or never occurs{hint}") from None
    except AssertionError, TypeError, ValueError:  # cronsim's reaction to some mixtures, such as `1#2/3`
        raise InvalidArgument(f"{invalid}: use numbers, names, lists, ranges and steps, such as 1,5-20/5") from None
    raise InvalidArgument(f"{invalid}: it never occurs; choose other days or hours")
