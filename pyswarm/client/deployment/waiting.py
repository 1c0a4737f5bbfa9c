"""Waits until the services of a stack run."""

import math
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

import click

from core.clock import SECOND
from core.units import format_duration
from pyswarm.cli.output.printing import print_text
from pyswarm.cli.output.progress import display_for, read_findings
from pyswarm.cli.parsing.options import POSITIVE_DURATION
from pyswarm.cli.service.flags import quiet_progress_option
from pyswarm.client.connection import Client, Json
from pyswarm.client.deployment.desired import filters_for, objects_of
from pyswarm.client.progress.report import Report
from pyswarm.client.progress.verification import PATIENCE, Verification
from pyswarm.client.retry import INTERVAL, ask_again
from pyswarm.client.texts.findings import VOLUME, attention, labelled

if TYPE_CHECKING:
    from pyswarm.client.progress.stack import ServiceProgress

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
    there is no limit. If `timeout` is None, the limit is DEFAULT_TIMEOUT, or PATIENCE for tasks that keep failing.
    """
    # These imports take a while, and commands that do not wait need none of them.
    from pyswarm.cli.stack.explain import troubles
    from pyswarm.client.progress.stack import report_of, warnings_of

    limit = DEFAULT_TIMEOUT if timeout is None else timeout
    display, begin = display_for(quiet), time.monotonic()
    hint = f"The change was accepted and continues in the cluster. Check it with `pyswarm stack ps {stack}`."

    for service in services:
        patience = PATIENCE if timeout is None else math.inf
        service.verification = Verification(partial(read_findings, client, service.name), patience)

    def poll() -> Report:
        return report_of(services, *_read_state(client, stack), time.monotonic())

    try:
        while True:
            report = ask_again(poll, hint)
            warnings = [] if report.error else warnings_of(services)  # the error repeats them
            click.echo(display.text_of([*report.lines, *warnings]), nl=False)
            if report.done:
                _conclude(stack, services, quiet)
                return True
            is_late = limit and time.monotonic() - begin > limit / SECOND
            if report.error or is_late:
                period = "" if report.error else f" within {format_duration(limit)}"
                unfinished = [service for service in services if not service.done]
                lines = troubles(client, unfinished)
                raise click.ClickException("\n".join([f"{stack} did not come up{period}:", *lines]))
            time.sleep(INTERVAL)
    except KeyboardInterrupt:
        click.echo("Operation continuing in background.")
        click.echo(f"Use `pyswarm stack ps {stack}` to check progress.")
        return False


def _conclude(stack: str, services: "Sequence[ServiceProgress]", quiet: bool) -> None:
    """Print the findings about services that have come up to standard error."""
    remarks = {
        message: {**item, "Message": message}
        for service in services
        for item in service.verification.remarks
        for message in [item["Message"] if item["Kind"] == VOLUME else f"{service.name}: {item['Message']}"]
    }
    for line in labelled(remarks.values()):
        print_text(line, err=True)
    if not quiet and (problems := [item for service in services for item in service.verification.problems]):
        print_text(f"Stack {stack} is up to date, {attention(problems)}")


def _read_state(client: Client, stack: str) -> tuple[dict[str, Json], Sequence[Json], Sequence[Json]]:
    """Return the stack's services by name, its tasks that have their service's current spec, and all nodes."""
    services = {service["Spec"]["Name"]: service for service in objects_of(client, "services", stack)}
    tasks = client.get("/tasks", {"filters": {**filters_for(stack), "_up-to-date": {"true": True}}})
    return services, tasks, client.get("/nodes")
