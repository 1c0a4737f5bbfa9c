"""Sends one message or heartbeat. The reason for a failure never contains the URL."""

import asyncio
import json
import os
import re
import sys
from collections import defaultdict
from dataclasses import asdict
from pathlib import Path
from urllib.parse import unquote

import aiohttp

from core.files import write_all
from core.memory_files import create_memory_file
from core.model import Notification
from core.text import printable
from core.words import shortened
from manager.notifications.retries import Outcome
from worker.programs import DIES_WITH_DAEMON, started

TIMEOUT = 30.0
"""In seconds."""
_START_TIMEOUT = 300.0
"""Loading apprise takes seconds of CPU time. On a busy host, this must not use up the receiver's time."""
_PROGRAM = Path(__file__).with_name("apprise_process.py")
_LONGEST_ERROR = 300
_IGNORED_HEARTBEATS = {
    b"OK (not found)": "the receiver does not know this check, so nobody watches it",
    b"OK (rate limited)": "the receiver ignores the heartbeat, because this URL gets too many",
}
"""Healthchecks.io sends these bodies with the status 200."""
_READ_OF_BODY = 64
"""In bytes."""
_MASK = "***"
_WORD = re.compile(r"[^\W_]+")
_JOINED_MASKS = re.compile(r"\*\*\*(\S*\*\*\*)?")
_ANY_URL = re.compile(r"\S+://\S+")


async def check_url(url: str) -> str:
    """Return why apprise cannot use the URL, or an empty text."""
    outcome = await send(url, Notification())
    return outcome.error


async def send(url: str, message: Notification, reached: frozenset[str] = frozenset()) -> Outcome:
    """Send the message to the URL's recipients, except those that an earlier attempt has `reached`."""
    events: defaultdict[str, list[str]] = defaultdict(list)
    request = {"url": url, "reached": sorted(reached), **asdict(message)}
    try:
        code, crash = await _run_apprise(json.dumps(request), events)
    except TimeoutError:
        error = f"the receiver has not responded within {TIMEOUT:g} s"
        if not events["sending"]:
            error = f"the program that sends messages has not started within {_START_TIMEOUT:g} s: is the host busy?"
    except OSError as failure:
        error = f"cannot start Python: {failure.strerror}"
    else:
        if not code:
            return Outcome()
        reason = "; ".join(events["warning"][:1] + crash.splitlines()[-1:])
        error = without_parts(url, reason or "the receiver has refused the message")
    reached = reached.union(events["reached"])
    return Outcome(error, may_have_arrived=bool(reached or events["unconfirmed"]), reached=reached)


async def _run_apprise(request: str, events: defaultdict[str, list[str]]) -> tuple[int, str]:
    """Run apprise in a process of its own, because it is large, and its plugins can block or crash.

    Return the exit code and the standard error. Add the program's output to `events`, even before a TimeoutError.
    """
    timeout = asyncio.timeout(_START_TIMEOUT)

    async def collect(output: asyncio.StreamReader) -> None:
        async for line in output:
            event, _, text = line.decode(errors="replace").strip().partition(" ")
            events[event].append(text)
            if event == "sending":
                timeout.reschedule(asyncio.get_running_loop().time() + TIMEOUT)

    stdin = create_memory_file("message")  # arguments are visible to all users
    try:
        write_all(stdin, request.encode())
        os.lseek(stdin, 0, os.SEEK_SET)
        command = (*DIES_WITH_DAEMON, sys.executable, "-P", _PROGRAM)
        async with started(command, grace=0, stdin=stdin) as program, timeout:
            _, crash = await asyncio.gather(collect(program.stdout), program.stderr.read())
            return await program.wait(), crash.decode(errors="replace")
    finally:
        os.close(stdin)


async def beat(url: str) -> str:
    """Request the URL. Return the reason for a failure, or an empty text."""
    try:
        async with (
            aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(TIMEOUT), trust_env=True) as session,
            session.get(url) as response,
        ):
            if not response.ok:
                return f"the receiver responds with the status {response.status}"
            body = await _start_of_body(response)
            return _IGNORED_HEARTBEATS.get(body.strip(), "")
    except TimeoutError:
        return f"the receiver has not responded within {TIMEOUT:g} s"
    except (aiohttp.ClientError, ValueError) as error:
        return without_parts(url, str(error) or type(error).__name__)


async def _start_of_body(response: aiohttp.ClientResponse) -> bytes:
    try:
        return await response.content.readexactly(_READ_OF_BODY)
    except asyncio.IncompleteReadError as shorter:
        return shorter.partial


def without_parts(url: str, text: str) -> str:
    """Return `text` without any word of the URL after its scheme. Which of them is the token depends on the service."""
    rest = url.partition("://")[2]
    url_words = {word.lower() for word in _WORD.findall(f"{rest} {unquote(rest)}")}

    def mask(match: re.Match[str]) -> str:
        word = match[0]
        return _MASK if word.lower() in url_words else word

    text = _WORD.sub(mask, text)
    text = _JOINED_MASKS.sub(_MASK, text)
    text = _ANY_URL.sub(_MASK, text)
    return shortened(printable(text), _LONGEST_ERROR)
