"""Sends one message or heartbeat. The result is the reason for a failure, without the URL; empty after a success."""

import asyncio
import json
import os
import re
import sys
from dataclasses import asdict
from pathlib import Path
from urllib.parse import unquote

import aiohttp

from core.files import write_all
from core.model import Notification
from core.text import printable
from core.words import shortened
from worker.programs import DIES_WITH_DAEMON, started

TIMEOUT = 30.0
"""In seconds."""
_PROGRAM = Path(__file__).with_name("apprise_process.py")
_LONGEST_ERROR = 300
_MASK = "***"
_WORD = re.compile(r"[^\W_]+")
_JOINED_MASKS = re.compile(r"\*\*\*(\S*\*\*\*)?")
_ANY_URL = re.compile(r"\S+://\S+")


async def check_url(url: str) -> str:
    return await send(url, Notification())


async def send(url: str, message: Notification) -> str:
    """Run apprise in a process of its own, because it is large, and its plugins can block or crash."""
    request = os.memfd_create("message")  # arguments are visible to all users
    try:
        write_all(request, json.dumps({"url": url, **asdict(message)}).encode())
        os.lseek(request, 0, os.SEEK_SET)
        command = (*DIES_WITH_DAEMON, sys.executable, "-P", _PROGRAM)
        async with started(command, grace=0, stdin=request) as program, asyncio.timeout(TIMEOUT):
            output, crash = await asyncio.gather(program.stdout.read(), program.stderr.read())
            code = await program.wait()
    except TimeoutError:
        return f"the receiver has not responded within {TIMEOUT:g} s"
    except OSError as error:
        return f"cannot start Python: {error.strerror}"
    finally:
        os.close(request)
    if not code:
        return ""
    first_warning = output.decode(errors="replace").splitlines()[:1]
    exception = crash.decode(errors="replace").splitlines()[-1:]
    reason = "; ".join(first_warning + exception)
    return without_parts(url, reason or "the receiver has refused the message")


async def beat(url: str) -> str:
    try:
        async with (
            aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(TIMEOUT), trust_env=True) as session,
            session.get(url) as response,
        ):
            return "" if response.ok else f"the receiver responds with the status {response.status}"
    except TimeoutError:
        return f"the receiver has not responded within {TIMEOUT:g} s"
    except (aiohttp.ClientError, ValueError) as error:
        return without_parts(url, str(error) or type(error).__name__)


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
