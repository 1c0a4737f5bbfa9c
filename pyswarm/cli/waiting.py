"""Gives a client to the commands that wait for the cluster."""

import math
from functools import partial, wraps

import click

from core.clock import SECOND
from pyswarm.cli.output.printing import print_text
from pyswarm.cli.parsing.commands import CommandFunction, FlagValue
from pyswarm.client.connection import Client
from pyswarm.client.deployment.options import DEFAULT_TIMEOUT
from pyswarm.client.retry import RESTART_TIMEOUT


def pass_waiting_client(function: CommandFunction) -> CommandFunction:
    """Pass a client that waits through outages as the first argument. The command's --timeout limits them."""

    @click.pass_obj
    @wraps(function)
    def with_client(client: Client, /, **given: FlagValue) -> object:
        seconds = outage_limit(given["timeout"]) if "timeout" in given else RESTART_TIMEOUT
        client.wait_through_outages(partial(print_text, err=True), seconds)
        return function(client, **given)

    return with_client


def outage_limit(timeout: int | None) -> float:
    """Return the seconds for a value of --timeout, which is in nanoseconds."""
    if timeout is None:
        return DEFAULT_TIMEOUT / SECOND
    return timeout / SECOND or math.inf
