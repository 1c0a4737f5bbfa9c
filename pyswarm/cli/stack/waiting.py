"""Waits until the services of a stack run."""

import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, TypeVar

import click

from core.clock import SECOND
from core.units import format_duration
from pyswarm.cli.client import Client
from pyswarm.cli.options import POSITIVE_DURATION
from pyswarm.cli.output import print_text, print_warnings
from pyswarm.cli.retry import INTERVAL, ask_again
from pyswarm.cli.service.flags import quiet_progress_option
from pyswarm.cli.service.progress import display_for
from pyswarm.cli.service.report import VOLUMES_NEED_ATTENTION, Report
from pyswarm.cli.volume.notes import problems_of

if TYPE_CHECKING:
    from pyswarm.cli.stack.progress import ServiceProgress

F = TypeVar("F", bound=Callable[..., Any])

DEFAULT_TIMEOUT = 600 * SECOND


def wait_options(command: F) -> F:
    """Add --timeout and --quiet to a command."""
    timeout = click.option(
        "--timeout",
        type=POSITIVE_DURATION,
        help="Fail if the services do not come up within this time (default 10m; 0 waits without limit).",
    )
    return timeout(quiet_progress_option(command))


def wait_for_services(
    client: Client, stack: str, services: "Sequence[ServiceProgress]", quiet: bool, timeout: int | None = None
) -> bool:
    """Show the services' progress until all have converged. An interrupt ends the wait, but not the change.

    Return False after an interrupt.

    Raise click.ClickException with the reasons if a service fails, or after `timeout` nanoseconds. If `timeout` is 0,
    there is no limit. If `timeout` is None, the limit is DEFAULT_TIMEOUT.
    """
    # These imports take a while, and commands that do not wait need none of them.
    from pyswarm.cli.stack.explain import read_state, troubles
    from pyswarm.cli.stack.progress import report_of, waiting_for_volumes

    limit = DEFAULT_TIMEOUT if timeout is None else timeout
    display, begin = display_for(quiet), time.monotonic()
    hint = f"The change was accepted and continues in the cluster. Check it with `pyswarm stack ps {stack}`."

    def poll() -> Report:
        found, tasks, nodes = read_state(client, stack)
        for service in services:
            service.volume_problems = problems_of(client, found[service.name]) if service.name in found else ()
        return report_of(services, found, tasks, nodes, time.monotonic())

    try:
        while True:
            report = ask_again(poll, hint)
            click.echo(display.text_of([*report.lines, *waiting_for_volumes(services)]), nl=False)
            if report.done:
                problems = [problem for service in services for problem in service.volume_problems]
                print_warnings(problems)
                if problems and not quiet:
                    print_text(f"Stack {stack} is up to date, {VOLUMES_NEED_ATTENTION}")
                return True
            is_late = limit and time.monotonic() - begin > limit / SECOND
            if report.error or is_late:
                period = "" if report.error else f" within {format_duration(limit)}"
                unfinished = [service for service in services if not service.done]
                lines = troubles(client, stack, unfinished, with_output=True)
                raise click.ClickException("\n".join([f"{stack} did not come up{period}:", *lines]))
            time.sleep(INTERVAL)
    except KeyboardInterrupt:
        click.echo("Operation continuing in background.")
        click.echo(f"Use `pyswarm stack ps {stack}` to check progress.")
        return False
