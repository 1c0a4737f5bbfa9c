"""Waits for the work that nodes do on volumes and backup targets."""

import time
from collections.abc import Callable, Sequence
from typing import Literal

import click

from pyswarm.cli.output.printing import print_text
from pyswarm.cli.output.progress import Console
from pyswarm.cli.volume.calls import TARGETS, find_volume, send
from pyswarm.cli.volume.progress import DrainProgress
from pyswarm.cli.volume.rates import Rates
from pyswarm.client.connection import Client, path_to
from pyswarm.client.errors import ApiError
from pyswarm.client.progress.report import Line, Report
from pyswarm.client.retry import INTERVAL, across_restarts
from pyswarm.client.volumes import VOLUMES
from pyswarm.common import api

_CONTINUES = "The operation continues in the cluster. Check it with `pyswarm volume ls`."
_MAY_BE_STOPPED = (
    "If the volume's tasks have stopped already, they stay stopped until the managers have a leader again. "
    "`pyswarm info` on the volume's node shows this. No data is lost."
)
_RUNS: dict[str, Literal["ClusterBackup", "Check"]] = {"backup": "ClusterBackup", "check": "Check"}


def wait_for_volume(client: Client, name: str, report_on: Callable[[api.Volume | None], Report]) -> None:
    """Wait for an operation on one volume. `report_on` gets None if the volume does not exist."""
    wait_for_reports(lambda: report_on(find_volume(client, name)))


def wait_for_transfer(client: Client, name: str, report_on: Callable[[api.Volume | None], Report]) -> None:
    """Like `wait_for_volume`, for a move or restore."""
    wait_for_reports(lambda: report_on(find_volume(client, name)), _MAY_BE_STOPPED)


def wait_for_drain(client: Client, volumes: Sequence[api.Volume]) -> None:
    """Wait until the volumes of a drained node have moved. `volumes` were read before the drain."""
    progress = DrainProgress(volumes, _repeat_failed_moves(client, volumes))
    wait_for_reports(lambda: progress.report({item["Name"]: item for item in client.get(VOLUMES)}), _MAY_BE_STOPPED)


def run_on_target(client: Client, reference: str, action: Literal["backup", "check"]) -> None:
    """Let the leader back the cluster up to a target, or check the target, and wait for the end."""
    path, key = path_to(TARGETS, reference), _RUNS[action]
    before = client.get(path).get(key)
    client.post(f"{path}/{action}")

    def report() -> Report:
        runs = client.get(path)[key]
        if runs["Running"] and runs.get("FinishedAt") == (before and before.get("FinishedAt")):
            return Report([Line(reference, f"the {action} runs")])
        return Report(done=True, error=runs["Error"] and f"the {action} has failed: {runs['Error']}")

    wait_for_reports(report)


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


def wait_for_reports(poll: Callable[[], Report], outage_note: str = "") -> None:
    """Show the reports that `poll` returns until one is `done`. Raise click.ClickException for one with an error.

    An interrupt ends the command, but not the operation. The exit code is then not 0, so that a script does not go on
    as if the data were copied. `outage_note` says what it means if the daemon or the leader stays away.
    """

    def warn(reason: str) -> None:
        Console().warn(f"{reason}\n{outage_note}".strip())

    advice = f"{outage_note}\n{_CONTINUES}".strip()
    show = Console().start_progress()
    rates = Rates()
    try:
        while True:
            report = across_restarts(poll, advice, warn)
            show(rates.added(report.lines, time.monotonic()))
            if report.error:
                raise click.ClickException(report.error)
            if report.done:
                return
            time.sleep(INTERVAL)
    except KeyboardInterrupt:
        print_text(_CONTINUES)
        raise
