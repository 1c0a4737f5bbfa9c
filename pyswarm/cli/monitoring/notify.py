"""`notify add`, `ls`, `test` and `rm`."""

import sys
import time

import click

from pyswarm.cli.output.printing import Listing, print_listing, print_text, remove_each
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import Group, command, for_each
from pyswarm.cli.parsing.completion import complete_names
from pyswarm.cli.parsing.options import filters_of, listing_flags
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.errors import fail_if
from pyswarm.client.formatting import ago, natural_sort_key
from pyswarm.client.inputs.files import read_line
from pyswarm.common import api

NOTIFIERS = ApiPath[list[api.Notifier]]("/pyswarm/notifiers")
_LISTING = Listing(
    {"Name": "NAME", "Kind": "KIND", "Problems": "OPEN PROBLEMS", "Queued": "QUEUED", "Status": "STATUS"},
    raw={"name": "Name", "kind": "Kind", "status": "Status"},
    quiet="{{.Name}}",
)

notify = Group(
    "notify",
    {
        "add": (__name__, "add", "Add a receiver of messages, or of a heartbeat"),
        "ls": (__name__, "list_notifiers", "List the receivers"),
        "rm": (__name__, "remove", "Remove one or more receivers"),
        "test": (__name__, "try_out", "Send a test message to one or more receivers"),
    },
    help="Manage the receivers of the cluster's messages about problems.",
)
_names_argument = click.argument(
    "names",
    metavar="NAME [NAME...]",
    nargs=-1,
    required=True,
    shell_complete=complete_names(NOTIFIERS, lambda notifier: [notifier["Spec"]["Name"]]),
)


@command(
    "add",
    "Add a receiver. URL has the form of the library apprise, like mailtos://USER:PASSWORD@HOST?to=ADDRESS, "
    "ntfys://HOST/TOPIC, tgram://TOKEN/CHAT, a web hook of Slack, or jsons://HOST/PATH for any other web hook. It is "
    "a secret: `-` reads it from standard input, so that it does not appear in lists of processes.",
)
@click.argument("name")
@click.argument("url")
@click.option("--heartbeat", is_flag=True, help="Request this https:// URL every 30 s, instead of sending messages.")
@click.option("--team", metavar="TEAM", help="Send only the problems of this team's stacks and quota.")
@click.pass_obj
def add(client: Client, name: str, url: str, heartbeat: bool, team: str | None) -> None:
    if team == "":
        raise click.UsageError("--team needs a team's name")
    if url == "-" and sys.stdin.isatty():
        url = click.prompt("URL", hide_input=True, err=True)
    elif url == "-":
        url = read_line(sys.stdin.buffer, "the URL")
    client.post(f"{NOTIFIERS}/create", {"Name": name, "URL": url.strip(), "Heartbeat": heartbeat, "Team": team})
    print_text(name)
    print_text(f"To try it, run `pyswarm notify test {name}`.", err=True)


@command("ls", "List the receivers. Their URLs are never shown.")
@listing_flags
@click.pass_obj
def list_notifiers(client: Client, filters: tuple[tuple[str, str], ...], template: str, quiet: bool) -> None:
    found = client.get(NOTIFIERS, {"filters": filters_of(filters)})
    found.sort(key=lambda item: natural_sort_key(item["Spec"]["Name"]))
    print_listing(_LISTING, [_row(item) for item in found], template, quiet)


def _row(notifier: api.Notifier) -> Row:
    name = notifier["Spec"]["Name"]
    status = _status(notifier)
    if notifier["Spec"]["Heartbeat"]:
        return Row(Name=name, Kind="heartbeat", Problems="-", Queued="-", Status=status)
    problems = len(notifier["Problems"])
    kind = notifier["Scheme"]
    if team := notifier["Spec"].get("Team"):
        kind += f" (team {team})"
    return Row(Name=name, Kind=kind, Problems=problems, Queued=notifier["Queued"], Status=status)


def _status(notifier: api.Notifier) -> str:
    if "Error" in notifier:
        return f"failing: {notifier['Error']}"
    if "SentAt" not in notifier:
        return "not used yet, except for tests"
    if notifier["Spec"]["Heartbeat"]:
        return "working"
    return f"last message {ago(notifier['SentAt'], time.time())}"


@command("test", "Send a test message, or one heartbeat, from the manager that this command talks to.")
@_names_argument
@click.pass_obj
def try_out(client: Client, names: tuple[str, ...]) -> None:
    def send(name: str) -> None:
        client.post(f"{path_to(NOTIFIERS, name)}/test")
        print_text(f"{name} has accepted the test.")

    fail_if(for_each(names, send))


@command("rm", "Remove one or more receivers, with the messages that wait for them.")
@_names_argument
@click.pass_obj
def remove(client: Client, names: tuple[str, ...]) -> None:
    remove_each(client, NOTIFIERS, names)
