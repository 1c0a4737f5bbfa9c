"""Exceptions of background work become messages for the user."""

import asyncio
import subprocess
import sys

import pytest

from core.errors import Unavailable
from core.faults import SHOWN_SECONDS, Faults, describe, keep_all_running, keep_running

LOGGING = """
import asyncio
from core import logs
from core.faults import Faults

async def fail():
    raise ValueError("in a task")

async def main():
    asyncio.create_task(fail())
    asyncio.get_running_loop().call_soon(int, None, 10)
    await asyncio.sleep(0)

logs.configure()
faults = Faults()
faults.start()
asyncio.run(main())
try:
    {}["eth0:1"]
except KeyError:
    logs.logger("worker.network").exception("not applied; retrying")
    logs.logger("pyswarm.engineapi").exception("request failed")
    logs.logger("worker.network").error("an expected error")
    faults.stop()
    logs.logger("worker.network").exception("after the end")
print(*faults.messages, sep="\\n")
"""


@pytest.mark.parametrize(
    ("error", "text"),
    [
        (KeyError("eth0:1"), "internal error (KeyError: 'eth0:1')"),
        (AssertionError(), "internal error (AssertionError)"),
        (ExceptionGroup("", [ExceptionGroup("", [Unavailable("no engine")])]), "no engine"),
        (OSError(28, "No space left on device"), "[Errno 28] No space left on device"),
    ],
)
def test_exception_is_described(error: Exception, text: str) -> None:
    assert describe(error) == text


def test_description_is_one_short_line_without_the_processed_data() -> None:
    assert "secret" not in describe(UnicodeDecodeError("utf-8", b"secret\xff", 6, 7, "invalid start byte"))
    text = describe(ValueError("a\x1b[31m" * 500 + "\nmore"))
    assert text.isprintable()
    assert len(text) < 500
    assert describe(ValueError("one\ntwo")) == "internal error (ValueError: one)"


def test_logged_exceptions_of_background_work_are_collected() -> None:
    done = subprocess.run([sys.executable, "-c", LOGGING], capture_output=True, text=True, check=True)
    assert done.stdout.splitlines() == [
        "a background task failed: internal error (ValueError: in a task); see the daemon's log",
        "a timer or callback failed: internal error (TypeError: int() can't convert non-string with explicit base); "
        "see the daemon's log",
        "not applied; retrying: internal error (KeyError: 'eth0:1'); see the daemon's log",
    ]


def test_message_is_stable_while_its_fault_repeats_and_then_expires() -> None:
    now = 0.0
    faults = Faults(lambda: now)
    for number in range(3):
        faults.record("node", "failed", KeyError(number))
        now += SHOWN_SECONDS - 1
        assert faults.messages == ("failed: internal error (KeyError: 0); see the daemon's log",)
    now += 2
    assert faults.messages == ()


async def test_loop_is_restarted_after_an_exception() -> None:
    results = iter((KeyError(), None))

    async def run() -> None:
        if error := next(results):
            raise error

    async with asyncio.timeout(30):
        await keep_running("the loop", run)
    assert not list(results)


async def test_failed_part_restarts_while_the_others_continue() -> None:
    starts: list[str] = []
    restarted = asyncio.Event()

    async def fail_once() -> None:
        starts.append("failing")
        if starts.count("failing") == 1:
            raise KeyError
        restarted.set()

    async def wait_for_cancelled_work() -> None:
        starts.append("waiting")
        if starts.count("waiting") == 1:
            work = asyncio.create_task(asyncio.sleep(60))
            work.cancel()
            await work

    async def steady() -> None:
        starts.append("steady")
        await restarted.wait()

    async with asyncio.timeout(30):
        await keep_all_running({"a": fail_once, "b": wait_for_cancelled_work, "c": steady, "absent": None})
    assert sorted(starts) == ["failing", "failing", "steady", "waiting", "waiting"]


async def test_cancelled_part_is_not_restarted_if_its_clean_up_fails() -> None:
    started = asyncio.Event()

    async def run() -> None:
        try:
            started.set()
            await asyncio.sleep(60)
        finally:
            raise KeyError

    task = asyncio.create_task(keep_running("the part", run))
    await started.wait()
    task.cancel()
    await asyncio.wait([task], timeout=30)
    assert task.cancelled()
