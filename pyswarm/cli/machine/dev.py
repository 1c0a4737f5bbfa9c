"""`pyswarm dev`: run several test hosts on this machine, and simulate their failures."""

import json
import math
import signal
from collections.abc import Callable
from typing import Literal

import click

from core.errors import InvalidArgument
from pyswarm.cli.parsing.options import SIZE, Choice, IntRange, Parsed
from pyswarm.daemon.config import EXECUTORS
from pyswarm.tools.dev import Host, Lab
from pyswarm.tools.dev.lab import host_names

_SECOND_SET = """
To run a second set of hosts, set PYSWARM_DEV_NAME, PYSWARM_DEV_ROOT (the folder of the second set) and
PYSWARM_DEV_SUBNET in the environment of every command.
"""
_LONGEST_STALL = 24 * 3600
_ENDING_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)


@click.group(
    "dev",
    help="Run test hosts on this machine, each with its own address and Docker Engine (root only).",
    epilog=_SECOND_SET,
)
def dev() -> None:
    pass


@dev.command(help="Create the hosts m1, m2 ... and w1, w2 ..., or start those that exist.")
@click.option("--managers", default=3, show_default=True, type=IntRange(0, 50), help="Hosts named m1, m2, ...")
@click.option("--workers", default=2, show_default=True, type=IntRange(0, 150), help="Hosts named w1, w2, ...")
@click.option(
    "--hardened",
    multiple=True,
    metavar="HOST",
    help="Give HOST a firewall that opens only pyswarm's ports and 8000-8999, a stub resolver, and the address label "
    "eth0:1.",
)
@click.option(
    "--executor",
    type=Choice(list(EXECUTORS)),
    default="docker",
    show_default=True,
    help="With native, no host has a Docker Engine, and the daemons use the native executor.",
)
@click.option("--native", multiple=True, metavar="HOST", help="Like --executor native, but only for HOST.")
@click.option("--disk-size", type=SIZE, help="Give each new host a file system of this size, which `powercut` needs.")
def up(
    managers: int,
    workers: int,
    hardened: tuple[str, ...],
    executor: str,
    native: tuple[str, ...],
    disk_size: int | None,
) -> None:
    if executor == "native":
        native = (*native, *host_names(managers, workers))
    for host in Lab().up(managers, workers, click.echo, hardened, native, disk_size or 0):
        click.echo(f"{host.name}\t{host.address}")


@dev.command(help="Remove all hosts and their data.")
def down() -> None:
    Lab().down()


@dev.command(help="Print one line of JSON for each host.")
def status() -> None:
    for host in Lab().hosts:
        row = {"name": host.name, "address": host.address, "up": host.pid is not None, "pid": host.pid}
        click.echo(json.dumps(row))


@dev.command(
    "exec",
    help="Run COMMAND inside HOST, in the folder /root. COMMAND has access to all files of this machine, but does not "
    "get your environment variables: pass them with `env NAME=value COMMAND`.",
    context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False},
)
@click.argument("host")
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
def execute(host: str, command: tuple[str, ...]) -> None:
    Lab().host(host).execute(command[1:] if command[0] == "--" else command)


def _add_host_command(name: str, help: str, action: Callable[[Host], None]) -> None:
    @dev.command(name, help=help)
    @click.argument("host")
    def command(host: str) -> None:
        action(Lab().host(host))
        click.echo(host)


@dev.command(help="Disconnect HOST from the network.")
@click.argument("host")
@click.option("--only", type=click.Choice(("in", "out")), help="Drop only the packets to HOST (in) or from HOST (out).")
def cut(host: str, only: Literal["in", "out"] | None) -> None:
    Lab().host(host).cut(only or "both")
    click.echo(host)


def _parse_seconds(text: str) -> float:
    try:
        seconds = float(text)
    except ValueError:
        seconds = math.nan
    if not 0 < seconds <= _LONGEST_STALL:
        raise InvalidArgument(f"invalid seconds {text!r}: write a number above 0 and up to {_LONGEST_STALL}, like 4.5")
    return seconds


@dev.command(
    help="Suspend pyswarm's daemon on HOST for SECONDS, while its containers keep running. Ctrl-C resumes it early.",
    context_settings={"ignore_unknown_options": True},  # so a negative number gets the error for SECONDS
)
@click.argument("host")
@click.argument("seconds", type=Parsed("seconds", _parse_seconds))
def stall(host: str, seconds: float) -> None:
    stalled = Lab().host(host).stalled()
    # Blocked signals end only the wait, so none can end this process while the daemon is suspended.
    signal.pthread_sigmask(signal.SIG_BLOCK, _ENDING_SIGNALS)
    with stalled:
        received = signal.sigtimedwait(_ENDING_SIGNALS, seconds)
    if received is not None:
        click.echo(f"Interrupted: the daemon of {host} runs again.", err=True)
        raise SystemExit(128 + received.si_signo)
    click.echo(host)


_add_host_command("reconnect", "Reconnect HOST to the network.", Host.reconnect)
_add_host_command("freeze", "Suspend all processes of HOST.", Host.freeze)
_add_host_command("thaw", "Resume the processes of HOST.", Host.thaw)
_add_host_command("poweroff", "Kill all processes of HOST at once, but keep its disk.", Host.poweroff)
_add_host_command("powercut", "Like poweroff, but HOST loses unsynced data. Needs `up --disk-size`.", Host.cut_power)
_add_host_command(
    "poweron",
    "Start HOST and its Docker Engine. If HOST is a node, also start pyswarm's daemon, with its default flags. "
    "If HOST is on, start those of them that have ended.",
    Host.poweron,
)
