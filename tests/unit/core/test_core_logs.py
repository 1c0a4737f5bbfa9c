"""Structured logs on standard error in both formats, from the program, its libraries and uncaught exceptions."""

import json
import subprocess
import sys
from contextlib import suppress

import pytest
from structlog import DropEvent

from core.logs import RepeatLimit

_PROGRAM = """
import asyncio, gc, logging, sys, threading, warnings
from core import logs

async def never_retrieved():
    async def fails():
        raise LookupError("in a task")
    task = asyncio.create_task(fails())
    await asyncio.sleep(0)
    del task
    gc.collect()

class Unraisable:
    def __del__(self):
        raise LookupError("in a destructor")

def fails(why):
    password = "hunter" + "2"
    raise LookupError(why)

logs.configure(*sys.argv[1:])
ours = logs.logger("ours")
ours.info("a plain event", count=3, path="/a b", data=b"bytes")
try:
    fails("caught")
except LookupError:
    ours.exception("an exception")
logging.getLogger("grpc").warning("two\\nlines of %s", "a library")
logging.getLogger("aiohttp").debug("the library's chatter")
logging.getLogger("odd").log(35, "between two levels")
warnings.warn("beware")
asyncio.run(never_retrieved())
Unraisable()
thread = threading.Thread(target=fails, args=["in a thread"])
thread.start()
thread.join()
fails("at the end")
"""


def output_of(*settings: str) -> str:
    """Run the program and return its standard error."""
    return subprocess.run([sys.executable, "-c", _PROGRAM, *settings], capture_output=True, text=True).stderr


def test_every_event_is_one_line_of_json() -> None:
    events = [json.loads(line) for line in output_of("json", "debug").splitlines()]
    assert all({"event", "level", "room", "timestamp"} <= event.keys() for event in events)
    assert events[0]["event"] == "a plain event"
    assert [(event["room"], event["level"]) for event in events[1:]] == [
        ("ours", "error"),
        ("grpc", "warning"),
        ("odd", "warning"),
        ("py.warnings", "warning"),
        ("asyncio", "error"),
        ("python", "error"),
        ("python", "critical"),
        ("python", "critical"),
    ]
    assert events[2]["event"] == "two\nlines of a library"
    reasons = ("caught", None, None, None, "in a task", "in a destructor", "in a thread", "at the end")
    for event, reason in zip(events[1:], reasons, strict=True):
        last = event.get("exception", "").rpartition("\n")[2]
        assert last == (f"LookupError: {reason}" if reason else "")


@pytest.mark.parametrize("format", ["human", "json"])
def test_tracebacks_have_no_local_variables(format: str) -> None:
    shown = output_of(format, "debug")
    assert shown.count("LookupError: ") == 5
    assert "hunter2" not in shown


def test_human_format_has_the_same_events() -> None:
    shown = output_of("human", "info")
    for part in ("a plain event", "count=3", "of a library", "beware", "at the end", "room=asyncio"):
        assert part in shown
    assert "chatter" not in shown
    assert "Remove `format_exc_info`" not in shown


def test_human_format_escapes_control_characters() -> None:
    program = """
from core import logs
logs.configure("human")
try:
    raise LookupError("in an exception \\x1b[2J")
except LookupError:
    logs.logger("ours").exception("in an event \\x1b[2J", hostname="in-a-value\\x1b[2J", error="two\\nlines")
"""
    shown = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True).stderr
    assert "\x1b" not in shown
    for part in ("in an exception ", "in an event ", "in-a-value"):
        assert f"{part}\\x1b[2J" in shown
    assert "\nlines" not in shown


def test_events_below_the_level_are_omitted() -> None:
    rooms = {json.loads(line)["room"] for line in output_of("json", "error").splitlines()}
    assert rooms == {"ours", "asyncio", "python"}


def test_repeated_error_is_logged_three_times_in_ten_minutes() -> None:
    now, logged = 0, []
    limit = RepeatLimit(lambda: now)
    for now in range(601):
        for level, event in (("error", "the disk is full"), ("info", "a user changes a service")):
            with suppress(DropEvent):
                logged.append((now, limit(None, level, {"event": event})))
    errors = [(at, event.get("skipped")) for at, event in logged if event["event"] == "the disk is full"]
    assert errors == [(0, None), (1, None), (2, None), (600, 597)]
    assert len(logged) == len(errors) + 601


def test_repeats_are_limited_in_the_real_log() -> None:
    program = "from core import logs; logs.configure(); [logs.logger('a').error('full', n=n % 2) for n in range(100)]"
    assert subprocess.run([sys.executable, "-c", program], capture_output=True).stderr.count(b"full") == 6
