import pytest

from pyswarm.client import retry
from pyswarm.client.connection import Client
from pyswarm.client.errors import ApiError, OperationFailed
from pyswarm.client.retry import across_restarts, wait_until, with_retries


@pytest.fixture(autouse=True)
def no_pause(monkeypatch):
    monkeypatch.setattr(retry, "INTERVAL", 0)
    monkeypatch.setattr(retry, "_CHECK_INTERVAL", 0)


def test_error_about_a_missing_daemon_ends_with_the_given_advice(monkeypatch):
    monkeypatch.setattr(retry, "SHORT_TIMEOUT", 0.05)
    with pytest.raises(OperationFailed) as failed:
        with_retries(lambda: Client("unix:///nowhere/none.sock").get("/services"), "The update continues.")
    assert failed.value.message.startswith("Cannot connect to the pyswarm daemon at unix:///nowhere/none.sock.")
    assert failed.value.message.endswith("\nThe update continues.")


def answering(*responses):
    left = list(responses)

    def ask():
        response = left.pop(0)
        if isinstance(response, Exception):
            raise response
        return response

    return ask


def test_call_is_retried_during_an_election():
    no_leader = ApiError(503, "the cluster has no leader")
    assert with_retries(answering(no_leader, no_leader, "service"), "") == "service"


def test_permanent_error_is_raised_at_once():
    with pytest.raises(ApiError, match="not found"):
        with_retries(answering(ApiError(404, "service web not found"), "service"), "")


def test_call_is_retried_if_the_leader_does_not_respond_in_time():
    assert with_retries(answering(ApiError(504, "timeout"), "service"), "") == "service"


def test_long_outage_is_reported_once_and_outlasts_the_short_limit(monkeypatch):
    monkeypatch.setattr(retry, "SHORT_TIMEOUT", 0)
    monkeypatch.setattr(retry, "QUIET_TIME", 0)
    no_leader, warnings = ApiError(503, "the cluster has no leader\nmore"), []
    assert across_restarts(answering(no_leader, no_leader, "service"), "", warnings.append) == "service"
    assert warnings == ["Waiting for the daemon: the cluster has no leader"]


def test_wait_ends_after_enough_successes_in_a_row():
    check = answering("", OperationFailed("the login has failed"), "", "it is down", "", "", "one too many")
    wait_until("m1 is not healthy", check, stable=2)
    assert check() == "one too many"


def test_wait_fails_with_the_last_reason():
    with pytest.raises(OperationFailed, match=r"^m1 is not healthy after 0 s: node m1 not found$"):
        wait_until("m1 is not healthy", answering(ApiError(404, "node m1 not found")), timeout=0)
