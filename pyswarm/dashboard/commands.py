"""Runs pyswarm commands for the dashboard."""

import asyncio
import sys
from asyncio.subprocess import DEVNULL, PIPE

from core.errors import FailedPrecondition
from core.logs import logger
from core.programs import module_command
from pyswarm.dashboard.plans import Plan

_SECONDS = 60.0

log = logger("pyswarm.dashboard")


async def run_command(host: str, plan: Plan) -> None:
    """Run the command of `plan` on the daemon at `host`. If it fails, raise FailedPrecondition with its message."""
    shown = plan.show()["command"]
    log.info("change", command=shown)
    command = [*module_command("pyswarm"), "--host", host, *plan.command, *plan.flags]
    try:
        process = await asyncio.create_subprocess_exec(*command, cwd="/", stdin=DEVNULL, stdout=DEVNULL, stderr=PIPE)
    except OSError as problem:
        raise FailedPrecondition(
            f"the dashboard cannot start {sys.executable} ({problem.strerror}). An admin must install pyswarm and its "
            f"Python where all users can read them. Until then, run `{shown}` in a terminal"
        ) from None
    try:
        async with asyncio.timeout(_SECONDS):
            _, error = await process.communicate()
    except TimeoutError:
        process.kill()
        await process.wait()
        raise FailedPrecondition(f"no answer after {_SECONDS:.0f} s; the change may still be made") from None
    if process.returncode:
        message = error.decode(errors="replace").strip()
        log.warning("the change failed", command=shown, reason=message)
        raise FailedPrecondition(message or f"the command failed with exit code {process.returncode}")
