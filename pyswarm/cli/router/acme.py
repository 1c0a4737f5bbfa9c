"""The ACME flags of `router update`, and their lines in `router inspect`."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Literal

import click

from core.settings.acme import describe_terms, directory_of, has_consent
from pyswarm.cli.output.printing import print_text
from pyswarm.cli.parsing.commands import CommandFunction, FlagValue
from pyswarm.cli.parsing.options import Parsed, parse_command, parse_env
from pyswarm.cli.service.consent import consent_of
from pyswarm.client.inputs.files import read_text
from pyswarm.common import api

_NONE = "none"
_TEXTS: Mapping[str, tuple[Literal["Directory", "Email", "CA", "EABKeyID", "EABSecret", "DNSImage"], str, str]] = {
    "directory": ("Directory", "URL", "Directory of the authority (default Let's Encrypt). Needs new consent."),
    "email": ("Email", "ADDRESS", "Contact for the account. Let's Encrypt sends no warnings of expiry."),
    "ca": ("CA", "FILE", "Root certificate of a private authority's HTTPS server."),
    "eab-key-id": ("EABKeyID", "ID", "Key id of an external account binding."),
    "eab-secret": ("EABSecret", "SECRET", "Secret with the HMAC key of the external account binding."),
    "dns-image": ("DNSImage", "IMAGE", "Image of the DNS-01 job, which gets the arguments present|cleanup NAME VALUE."),
}
_LISTS: Mapping[str, tuple[Literal["DNSSecrets", "DNSEnv", "DNSNames", "Resolvers", "PublicAddresses"], str, str]] = {
    "dns-secret": ("DNSSecrets", "SECRET", "Secret for the DNS-01 job"),
    "dns-env": ("DNSEnv", "KEY=VALUE", "Environment variable for the DNS-01 job"),
    "dns-name": ("DNSNames", "PATTERN", "Use DNS-01 also for these names, such as '*.lan.example.com'"),
    "resolver": (
        "Resolvers",
        "ADDRESS",
        "DNS server, as IP[:PORT], for the checks before an order (default the leader's)",
    ),
    "public-address": ("PublicAddresses", "ADDRESS", "Address that leads to the cluster only from outside"),
}
_OF_AUTHORITY: api.AcmeSettings = {"AcceptedDirectory": "", "CA": "", "EABKeyID": "", "EABSecret": ""}
"""The settings that end with a change of the directory."""


def acme_options[F: CommandFunction](command: F) -> F:
    options = [
        click.option(
            "--acme-accept-terms/--no-acme-accept-terms",
            default=None,
            help="Accept the authority's terms. Without consent, pyswarm does not contact the authority.",
        ),
        *(click.option(f"--acme-{flag}", metavar=name, help=text) for flag, (_, name, text) in _TEXTS.items()),
        click.option(
            "--acme-dns-command", type=Parsed("command", parse_command), help="Entry point of the DNS-01 job."
        ),
        *(
            click.option(
                f"--acme-{flag}",
                metavar=name,
                multiple=True,
                help=f"{text}; repeatable. Replaces the list, and '{_NONE}' empties it.",
            )
            for flag, (_, name, text) in _LISTS.items()
        ),
        click.option("--acme-dns-check/--no-acme-dns-check", default=None, help="Check DNS before the authority does."),
    ]
    for option in reversed(options):
        command = option(command)
    return command


def acme_changes(given: Mapping[str, FlagValue], current: api.AcmeSettings) -> api.AcmeSettings:
    """Return the settings that the flags change. `current` has the stored ACME settings."""
    values = {name.removeprefix("acme_").replace("_", "-"): value for name, value in given.items() if "acme_" in name}
    changes: api.AcmeSettings = {}
    for flag, (key, _, _) in _TEXTS.items():
        if values[flag] is not None:
            changes[key] = values[flag]
    for flag, (list_key, _, _) in _LISTS.items():
        if values[flag]:
            changes[list_key] = [item for item in values[flag] if item != _NONE]
    if changes.get("CA"):
        text = read_text(Path(changes["CA"]), "the root certificate")
        changes["CA"] = text.encode("ascii", "ignore").decode() or "\n"  # comments may have other characters
    if "DNSEnv" in changes:
        changes["DNSEnv"] = [parse_env(item) for item in changes["DNSEnv"]]
    if values["dns-command"] is not None:
        changes["DNSCommand"] = values["dns-command"]
    if values["dns-check"] is not None:
        changes["SkipDNSCheck"] = not values["dns-check"]
    directory = directory_of(consent_of(current | changes))
    if directory != directory_of(consent_of(current)):
        changes = _OF_AUTHORITY | changes
    if values["accept-terms"] is not None:
        changes["AcceptedDirectory"] = directory if values["accept-terms"] else ""
    return changes


def print_consent(acme: api.AcmeSettings) -> None:
    """Say which terms the user has accepted, or still has to accept."""
    settings = consent_of(acme)
    if has_consent(settings):
        print_text(f"You have accepted {describe_terms(settings)}.")
    else:
        print_text(f"No certificate is ordered until you accept {describe_terms(settings)} with --acme-accept-terms.")


def acme_lines(router: api.Router) -> Iterator[str]:
    acme, account = router["Spec"]["ACME"], router["ACMEAccount"]
    settings = consent_of(acme)
    yield "ACME:"
    yield f" Directory:\t{directory_of(settings)}"
    yield f" Terms:\t\t{'accepted' if has_consent(settings) else 'not accepted'}"
    if account and account["URL"] and account["Directory"] == directory_of(settings):
        yield f" Terms URL:\t{account['TermsURL'] or 'none'}"
        yield f" Account:\t{account['URL']}"
    shown = {
        "Email": acme["Email"],
        "DNS-01 job": acme["DNSImage"],
        "DNS-01 names": ", ".join(acme["DNSNames"]),
        "DNS check": "off" if acme["SkipDNSCheck"] else "",
        "Resolvers": ", ".join(acme["Resolvers"]),
        "Public addresses": ", ".join(acme["PublicAddresses"]),
    }
    yield from (f" {name}:\t{value}" for name, value in shown.items() if value)
