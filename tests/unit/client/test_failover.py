"""Which requests are repeated, and when the time limit ends a wait."""

import pytest

from core.errors import KIND_HEADER, MAY_BE_MADE, RETRY_HEADER, UNKNOWN_OUTCOME, PyswarmError
from pyswarm.client import failover, time_limit
from pyswarm.client.errors import ApiError, CannotConnect, ConnectionLost, TimedOut
from pyswarm.client.failover import Effect, Failover
from pyswarm.client.time_limit import TimeLimit

ERRORS = {
    "lost": lambda: ConnectionLost("lost"),
    "down": lambda: CannotConnect("down"),
    "no leader": lambda: ApiError(503, "no leader", {RETRY_HEADER: "1"}.get),
    "unknown": lambda: ApiError(500, f"replaced. {MAY_BE_MADE}", {KIND_HEADER: UNKNOWN_OUTCOME}.get),
    "worker": lambda: ApiError(503, "no manager"),
    "refused": lambda: ApiError(409, "in use"),
}
REPEATED = {
    Effect.READ: {"lost", "down", "no leader", "unknown"},
    Effect.GUARDED_CHANGE: {"lost", "down", "no leader", "unknown"},
    Effect.CHANGE: {"down", "no leader"},
    Effect.UPLOAD: set(),
}


class Clock:
    now = 0.0

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds


@pytest.fixture(autouse=True)
def clock(monkeypatch) -> Clock:
    made = Clock()
    monkeypatch.setattr(failover, "time", made)
    monkeypatch.setattr(time_limit, "monotonic", made.monotonic)
    return made


class Managers:
    can_fail_over = True
    checks = 0

    def check_manager(self) -> None:
        self.checks += 1


def connected(managers=None, warn=None, limit=None) -> Failover:
    made = Failover(managers, limit or TimeLimit())
    made.warn = warn
    made.run(lambda: None, Effect.READ)
    return made


def outcome(runner: Failover, effect: Effect, *errors: str) -> PyswarmError | None:
    """Return the final error of a request that succeeds after `errors`."""
    left = list(errors)

    def attempt() -> None:
        if left:
            raise ERRORS[left.pop(0)]()

    try:
        runner.run(attempt, effect)
    except PyswarmError as error:
        return error
    return None


@pytest.mark.parametrize("effect", Effect)
def test_request_is_repeated_only_if_it_cannot_change_something_twice(effect):
    repeated = {name for name in ERRORS if outcome(connected(warn=print), effect, name) is None}
    assert repeated == REPEATED[effect]


def test_command_that_does_not_wait_repeats_once_and_only_with_other_managers():
    managers = Managers()
    assert outcome(connected(), Effect.READ, "lost")
    assert outcome(connected(managers), Effect.READ, "lost", "lost")
    assert outcome(connected(managers), Effect.READ, "no leader") is None
    assert managers.checks == 1


def test_daemon_that_was_never_reached_is_not_awaited():
    runner = Failover(None, TimeLimit())
    runner.warn = print
    assert isinstance(outcome(runner, Effect.READ, "down"), CannotConnect)


def test_restart_is_outlasted_with_one_warning():
    warnings = []
    assert outcome(connected(warn=warnings.append), Effect.READ, "lost", *["down"] * 100, "worker") is None
    assert warnings == ["Waiting for the daemon: down"]


@pytest.mark.parametrize("last", ERRORS)
def test_error_says_once_that_a_change_may_have_been_made(last):
    error = outcome(connected(warn=print), Effect.GUARDED_CHANGE, "lost", *[last] * 1000)
    assert error.message.count(MAY_BE_MADE) == 1


def test_error_of_a_read_or_of_an_unsent_change_has_no_such_advice():
    assert MAY_BE_MADE not in outcome(connected(), Effect.READ, "lost").message
    assert MAY_BE_MADE not in outcome(connected(), Effect.CHANGE, "down").message
    assert MAY_BE_MADE in outcome(connected(), Effect.CHANGE, "lost").message


def test_limit_counts_from_the_start_of_an_outage_across_requests(clock):
    limit = TimeLimit()
    limit.seconds = 40
    runner = connected(warn=print, limit=limit)
    clock.now = 1000
    assert isinstance(outcome(runner, Effect.READ, *["down"] * 1000), CannotConnect)
    assert isinstance(outcome(runner, Effect.READ, *["down"] * 1000), TimedOut)
    assert clock.now == pytest.approx(1040, abs=0.5)


def test_slow_error_of_a_registry_is_no_timeout(clock):
    limit = TimeLimit()
    limit.seconds = 3

    def look_up() -> None:
        clock.sleep(15)
        raise ApiError(503, "the registry does not respond")

    with pytest.raises(ApiError):
        connected(warn=print, limit=limit).run(look_up, Effect.READ)


@pytest.mark.parametrize(("outage_start", "end"), [(50, 60), (59, 64), (100, 105)])
def test_countdown_ends_an_outage_at_the_deadline_but_allows_five_seconds(clock, outage_start, end):
    limit = TimeLimit()
    limit.seconds = 60
    limit.start_countdown()
    runner = connected(warn=print, limit=limit)
    clock.now = outage_start
    assert isinstance(outcome(runner, Effect.READ, *["down"] * 1000), TimedOut)
    assert clock.now == pytest.approx(end, abs=0.5)
