"""`login`, `logout`, `whoami` and `connect`."""

import os
import signal
import subprocess
import sys
from contextlib import suppress

import click

from core.errors import FailedPrecondition, InvalidArgument, PyswarmError, Unauthenticated
from pyswarm.cli.context import select_context
from pyswarm.cli.output.printing import Listing, print_listing, print_text
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import command
from pyswarm.cli.parsing.host import context_name
from pyswarm.client.connection import ApiPath, Client, path_to
from pyswarm.client.contexts import Contexts
from pyswarm.client.formatting import local_time
from pyswarm.client.inputs.files import read_all
from pyswarm.client.time_limit import PROBE_INTERVAL
from pyswarm.common import api
from pyswarm.common.builds.engine_choice import for_cluster
lazy from pyswarm.client.login import log_in
lazy from pyswarm.common.gateway import SECRET

_TOKENS = ApiPath[list[api.Token]]("/pyswarm/me/tokens")
_LISTING = Listing({name: name.upper() for name in ("ID", "Kind", "Device", "Created", "Expires")}, raw={})


@command(
    "login",
    "Log in to a cluster's gateway, and make it the current context. Paste an invitation, or send it to standard "
    "input. A job of GitHub or GitLab gives the LINK from `pyswarm gateway inspect`, which has no secret.",
)
@click.argument("text", metavar="[LINK]", default="")
@click.option("--name", help="The context's name (default: the gateway's host name).")
@click.pass_context
def login(ctx: click.Context, text: str, name: str | None) -> None:
    if SECRET.search(text):
        raise InvalidArgument("other users can read a command line: run `pyswarm login` alone, and paste the link then")
    if text in ("", "-"):
        text = _read_link()
    context, user = log_in(text, name)
    select_context(ctx, context.name)
    print_text(f"Logged in to {context.name} as {_described(user)}")


def _read_link() -> str:
    if sys.stdin.isatty():
        return str(click.prompt("Invitation", hide_input=True, err=True))
    return read_all(sys.stdin.buffer, "the link")


def _described(user: api.Login) -> str:
    roles = ["admin"] if user["Admin"] else [f"{team['Role']} of {team['Name']}" for team in user["Teams"]]
    return f"{user['User']} ({', '.join(roles) or 'no role'}), until {local_time(user['ExpiresAt'])}"


@command("whoami", "Show the user and the roles with which commands use the cluster.")
@click.option("--tokens", is_flag=True, help="List your tokens instead. `pyswarm logout --id` revokes one.")
@click.pass_obj
def whoami(client: Client, tokens: bool) -> None:
    if tokens:
        current_id = _gateway_login(client)["TokenID"]
        print_listing(_LISTING, [_row(token, current_id) for token in client.get(_TOKENS)], "", quiet=False)
        return
    client.get("/version")  # fails if no daemon answers
    user = client.gateway
    print_text(_described(user) if user else f"admin, as everyone who can use {client.host}")


def _gateway_login(client: Client) -> api.Login:
    if client.gateway is None:
        raise FailedPrecondition("only users of a gateway have tokens: see `pyswarm user inspect` and `user revoke`")
    return client.gateway


def _row(token: api.Token, current_id: str) -> Row:
    kind = "invitation" if token["Invitation"] else "token"
    return Row(
        ID=token["ID"],
        Kind="this login" if token["ID"] == current_id else kind,
        Device=token["Device"],
        Created=local_time(token["CreatedAt"]),
        Expires=local_time(token["ExpiresAt"]),
    )


@command("logout", "Revoke this machine's token, and remove its context.")
@click.option("--id", "token_id", metavar="ID", help="Only revoke this token from `pyswarm whoami --tokens`.")
@click.pass_context
def logout(ctx: click.Context, token_id: str | None) -> None:
    if token_id is not None:
        _gateway_login(ctx.obj)
        ctx.obj.delete(path_to(_TOKENS, token_id))
        print_text(token_id)
        return
    contexts = Contexts()
    name = context_name(ctx)
    if not name or not contexts.get(name).has_gateway:
        raise FailedPrecondition("the current context is no login at a gateway: select one with --context")
    try:
        ctx.obj.delete("/pyswarm/me")
    except Unauthenticated:
        pass  # the token has ended already
    except PyswarmError as error:
        advice = f"The token is still valid. To forget it anyway, run `pyswarm context rm --force {name}`."
        raise FailedPrecondition(f"{error.message}\n{advice}") from None
    contexts.remove(name)
    print_text(f"Logged out of {name}.")


@command(
    "connect",
    "Run a command, by default a shell, in which `docker` and other tools use the cluster with your rights.",
    context_settings={"allow_interspersed_args": False},
)
@click.argument("words", metavar="[-- COMMAND [ARG...]]", nargs=-1)
@click.pass_obj
def connect(client: Client, words: tuple[str, ...]) -> int:
    environment = for_cluster(os.environ, f"unix://{client.socket_path}", may_build=client.is_admin)
    words = words or (os.environ.get("SHELL", "/bin/sh"),)
    try:
        process = subprocess.Popen(words, env=environment)
    except OSError as error:
        raise FailedPrecondition(f"cannot run {words[0]}: {error.strerror}") from None
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the terminal also sends it to the command
    signal.signal(signal.SIGTERM, lambda *_: process.terminate())
    while process.returncode is None:
        with suppress(subprocess.TimeoutExpired):
            process.wait(PROBE_INTERVAL)
        if reason := client.why_closed():  # other tools cannot ask for it
            print_text(reason, err=True)
    code = process.returncode
    return code if code >= 0 else 128 - code  # as a shell reports a signal
