"""Waits for the work that nodes do on volumes."""

import time
from collections.abc import Callable, Sequence

import click

from pyswarm.cli.output.printing import print_text
from pyswarm.cli.output.progress import Console
from pyswarm.cli.volume.calls import find_volume, send
from pyswarm.cli.volume.progress import DrainProgress
from pyswarm.client.connection import Client
from pyswarm.client.errors import ApiError
from pyswarm.client.progress.report import Report
from pyswarm.client.retry import INTERVAL, across_restarts
from pyswarm.client.volumes import VOLUMES
from pyswarm.common import api

_CONTINUES = "The operation continues in the cluster. Check it with `pyswarm volume ls`."


def wait_for_volume(client: Client, name: str, report_on: Callable[[api.Volume | None], Report]) -> None:
    """Wait for an operation on one volume. `report_on` gets None if the volume does not exist."""
    _wait(lambda: report_on(find_volume(client, name)))


def wait_for_drain(client: Client, volumes: Sequence[api.Volume]) -> None:
    """Wait until the volumes of a drained node have moved. `volumes` were read before the drain."""
    progress = DrainProgress(volumes, _repeat_failed_moves(client, volumes))
    _wait(lambda: progress.report({volume["Name"]: volume for volume in client.get(VOLUMES)}))
    print_text(f"The old copies on {volumes[0]['Hostname']} are deleted after 24 hours.")


def _repeat_failed_moves(client: Client, volumes: Sequence[api.Volume]) -> dict[str, str]:
    """Request the moves that have failed before, because the drain's own next attempt may be minutes away.

    Return the daemon's refusals by the volumes' names.
    """
    refusals = {}
    for volume in volumes:
        if volume.get("Transfer", {}).get("Step") == "failed":
            try:
                send(client, volume["Name"], "move")
            except ApiError as error:
                refusals[volume["Name"]] = error.message
    return refusals


def _wait(poll: Callable[[], Report]) -> None:
    """Show the reports that `poll` returns until one is `done`. Raise click.ClickException for one with an error.

    An interrupt ends the command, but not the operation. The exit code is then not 0, so that a script does not go on
    as if the data were copied.
    """
    show = Console().start_progress()
    try:
        while True:
            report = across_restarts(poll, _CONTINUES, Console().warn)
            show(report.lines)
            if report.error:
                raise click.ClickException(report.error)
            if report.done:
                return
            time.sleep(INTERVAL)
    except KeyboardInterrupt:
        print_text(_CONTINUES)
        raise
