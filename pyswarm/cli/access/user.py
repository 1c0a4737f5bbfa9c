"""`user add`, `update`, `confirm`, `invite`, `token`, `revoke`, `ls`, `inspect` and `rm`."""

from collections.abc import Sequence

import click

from core.errors import InvalidArgument
from core.model import TeamSpec
from core.settings.teams import Access, owns, parse_grant, stack_of
from pyswarm.cli.access.gateway import GATEWAY, USERS
from pyswarm.cli.output.printing import Listing, print_inspected, print_listing, print_text
from pyswarm.cli.output.template import Row
from pyswarm.cli.parsing.commands import Group, command, for_each
from pyswarm.cli.parsing.completion import complete_names
from pyswarm.cli.parsing.options import (
    LABEL,
    POSITIVE_DURATION,
    filters_of,
    inspect_format_option,
    listing_flags,
    mapping,
)
from pyswarm.client.connection import ApiPath, Client, files_path, path_to
from pyswarm.client.errors import fail_if
from pyswarm.client.formatting import local_time, natural_sort_key
from pyswarm.common import api

_LISTING = Listing(
    {"Name": "NAME", "Grants": "GRANTS", "Login": "LOGIN", "Tokens": "TOKENS"},
    raw={"name": "Name", "grants": "Grants", "login": "Login", "tokens": "Tokens"},
    quiet="{{.Name}}",
)

user = Group(
    "user",
    {
        "add": (__name__, "add", "Add a user, and print an invitation"),
        "confirm": (__name__, "confirm", "Allow logins through OIDC again after a restore"),
        "inspect": (__name__, "inspect", "Display one or more users with their tokens"),
        "invite": (__name__, "invite", "Print a new invitation"),
        "ls": (__name__, "list_users", "List users"),
        "revoke": (__name__, "revoke", "Revoke a user's tokens"),
        "rm": (__name__, "remove", "Remove one or more users"),
        "token": (__name__, "token", "Print a token for a CI system"),
        "update": (__name__, "update", "Change a user's grants"),
    },
    help="Manage the people and CI systems that use the gateway.",
)
_complete = complete_names(USERS, lambda item: [item["Spec"]["Name"]])
_name = click.argument("name", metavar="USER", shell_complete=_complete)
_names = click.argument("names", metavar="USER [USER...]", nargs=-1, required=True, shell_complete=_complete)
_GRANT = "viewer:TEAM, deployer:TEAM, or admin, which is root on all nodes."
_email = click.option("--email", help="The person logs in through the OIDC provider, with this address.")
_subject = click.option("--subject", help="Instead of --email: the person's claim `sub` at the OIDC provider.")
_claims = click.option(
    "--claim", "claims", type=LABEL, multiple=True, help="KEY=VALUE that a job's ID token must have."
)


@command(
    "add", "Add a user. Without --email, --subject and --issuer, print an invitation, which works once and for a day."
)
@click.argument("name", metavar="USER")
@click.option("--grant", "grants", metavar="ROLE", multiple=True, required=True, help=_GRANT)
@_email
@_subject
@click.option("--issuer", metavar="URL", default="", help="The user is a CI system with this OIDC issuer.")
@_claims
@click.option("--no-invitation", is_flag=True, help="Print no invitation, for a user that gets `user token`.")
@click.pass_obj
def add(
    client: Client,
    name: str,
    grants: tuple[str, ...],
    email: str | None,
    subject: str | None,
    issuer: str,
    claims: tuple[str, ...],
    no_invitation: bool,
) -> None:
    link = client.get(GATEWAY)["Link"]
    spec = {"Name": name, "Grants": grants, "Email": email, "Issuer": issuer, "Claims": mapping(claims)}
    if subject:
        spec["Account"] = _account(client, subject)
    client.post(f"{USERS}/create", spec)
    if issuer:
        print_text(f"A job logs in with: pyswarm login '{link}'")
    elif email or subject:
        print_text(f"{name} logs in at {link.partition('#')[0]}")
    elif no_invitation:
        print_text(name)
    else:
        _print_invitation(client, name)


def _account(client: Client, subject: str) -> str:
    """Return the subject with the present provider's issuer, so that it names nobody at a later provider."""
    issuer = client.get(GATEWAY)["OIDCIssuer"]
    if not issuer:
        raise InvalidArgument("--subject needs a provider: run `pyswarm gateway enable` with --oidc-issuer first")
    return f"{issuer} {subject}"


@command("invite", "Print a new invitation, for a further device or after a token has expired.")
@_name
@click.pass_obj
def invite(client: Client, name: str) -> None:
    _print_invitation(client, name)


def _print_invitation(client: Client, name: str) -> None:
    issued = client.post(ApiPath[api.IssuedToken](f"{path_to(USERS, name)}/invitations"))
    print_text(issued["Link"])
    print_text(
        f"Send this link to {name} in private, for `pyswarm login` or a browser. It works once, until "
        f"{local_time(issued['ExpiresAt'])}.",
        err=True,
    )


@command("token", "Print a new token. Commands use it from the variable PYSWARM_TOKEN.")
@_name
@click.option("--ttl", type=POSITIVE_DURATION, help="How long it lasts (default: 2160h, which is 90 days).")
@click.option("--device", default="", help="Where it is used, for `user inspect`.")
@click.pass_obj
def token(client: Client, name: str, ttl: int | None, device: str) -> None:
    issued = client.post(
        ApiPath[api.IssuedToken](f"{path_to(USERS, name)}/tokens"), {"Lifetime": ttl, "Device": device}
    )
    print_text(issued["Link"])
    print_text(
        f"Store this line as the secret PYSWARM_TOKEN. It works until {local_time(issued['ExpiresAt'])}.", err=True
    )


@command("revoke", "Revoke the token with this ID, or else all tokens and invitations of the user.")
@_name
@click.argument("token_id", metavar="[ID]", required=False)
@click.pass_obj
def revoke(client: Client, name: str, token_id: str | None) -> None:
    # Read this first, because the revoked token may be the caller's own.
    note = _what_to_replace(client, _grants_of(client, name))
    query = None if token_id is None else {"id": token_id}
    client.delete(f"{path_to(USERS, name)}/tokens", query)
    _print_with_note(name, note)


@command("update", "Change a user. If a role is taken away, the user's connections end.")
@_name
@click.option("--grant-add", metavar="ROLE", multiple=True, help=_GRANT)
@click.option("--grant-rm", metavar="ROLE", multiple=True, help="Take a role away.")
@_email
@_subject
@_claims
@click.pass_obj
def update(
    client: Client,
    name: str,
    grant_add: tuple[str, ...],
    grant_rm: tuple[str, ...],
    email: str | None,
    subject: str | None,
    claims: tuple[str, ...],
) -> None:
    stored = client.get(path_to(USERS, name))
    spec = stored["Spec"]
    for grant in grant_rm:
        if grant not in spec["Grants"]:
            raise InvalidArgument(f"{name} has no grant {grant}, only: {', '.join(spec['Grants']) or 'none'}")
    note = _what_to_replace(client, grant_rm) if grant_rm else ""
    kept = [grant for grant in spec["Grants"] if grant not in grant_rm]
    spec["Grants"] = [*kept, *grant_add]
    if email is not None or subject is not None:  # each replaces the other
        spec["Email"] = email or ""
        spec.pop("Account", None)
    if subject:
        spec["Account"] = _account(client, subject)
    spec["Claims"] |= mapping(claims)
    client.post(f"{path_to(USERS, name)}/update", spec, {"version": stored["Version"]["Index"]})
    _print_with_note(name, note)


@command("confirm", "Let users log in through OIDC again. A restore of the cluster suspends these logins.")
@click.argument("names", metavar="[USER...]", nargs=-1, shell_complete=_complete)
@click.option("--all", "of_all", is_flag=True, help="Confirm all suspended users.")
@click.pass_obj
def confirm(client: Client, names: tuple[str, ...], of_all: bool) -> None:
    if bool(names) == of_all:
        raise click.UsageError("give either the users' names or --all")
    found = client.get(USERS) if of_all else [client.get(path_to(USERS, name)) for name in names]
    for stored in found:
        spec = stored["Spec"]
        if spec.pop("Suspended", False):
            client.post(f"{path_to(USERS, stored['ID'])}/update", spec, {"version": stored["Version"]["Index"]})
            print_text(spec["Name"])


@command("ls", "List users.")
@listing_flags
@click.pass_obj
def list_users(client: Client, filters: tuple[tuple[str, str], ...], template: str, quiet: bool) -> None:
    found = client.get(USERS, {"filters": filters_of(filters)})
    found.sort(key=lambda item: natural_sort_key(item["Spec"]["Name"]))
    print_listing(_LISTING, list(map(_row, found)), template, quiet)


def _row(item: api.User) -> Row:
    spec = item["Spec"]
    invitations = sum(token["Invitation"] for token in item["Tokens"])
    tokens = len(item["Tokens"]) - invitations
    _, _, subject = spec.get("Account", "").partition(" ")
    login = spec["Email"] or subject or spec["Issuer"] or "token"
    return Row(
        Name=spec["Name"],
        Grants=",".join(spec["Grants"]),
        Login=f"{login} (suspended)" if spec.get("Suspended") else login,
        Tokens=f"{tokens}, invited" if invitations else str(tokens),
    )


@command("inspect", "Display one or more users, with the ids of their tokens.")
@_names
@inspect_format_option
@click.pass_obj
def inspect(client: Client, names: tuple[str, ...], template: str) -> None:
    print_inspected([client.get(path_to(USERS, name)) for name in names], template)


@command("rm", "Remove one or more users, and end their connections. Their services keep running.")
@_names
@click.pass_obj
def remove(client: Client, names: tuple[str, ...]) -> None:
    def remove_one(name: str) -> None:
        note = _what_to_replace(client, _grants_of(client, name))
        client.delete(path_to(USERS, name))
        _print_with_note(name, note)

    fail_if(for_each(names, remove_one))


def _grants_of(client: Client, name: str) -> list[str]:
    return client.get(path_to(USERS, name))["Spec"]["Grants"]


def _print_with_note(name: str, note: str) -> None:
    print_text(name)
    if note:
        print_text(f"{name} could read {note}", err=True)


def _what_to_replace(client: Client, grants: Sequence[str]) -> str:
    """Return the secrets that a user with these grants can read, with advice."""
    roles = list(map(parse_grant, grants))
    if (Access.ADMIN, "") in roles:
        return "all secrets and keys, and was root on all nodes: replace them, and check `pyswarm user ls`"
    teams = [team["Spec"] for team in client.get(ApiPath[list[api.Team]]("/pyswarm/teams"))]
    own_teams = [team for team in teams if (Access.DEPLOYER, team["Name"]) in roles]
    readable = []
    for secret in client.get(files_path("secret")):
        name = secret["Spec"]["Name"]
        if any(_may_use_secret(team, name) for team in own_teams):
            readable.append(name)
    if not readable:
        return ""
    return f"these secrets: {', '.join(sorted(readable))}. Replace them with `pyswarm secret update`."


def _may_use_secret(team: api.TeamSpec, name: str) -> bool:
    owner = TeamSpec(stacks=tuple(team["Stacks"]))
    return owns(owner, stack_of(name)) or f"secret:{name}" in team["Allow"]
