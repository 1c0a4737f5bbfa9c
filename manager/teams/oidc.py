"""Checks the settings for OIDC, and finds the user who belongs to the verified claims of an ID token."""

import json
import re
import shlex
from collections.abc import Mapping

from core.errors import InvalidArgument, Unauthenticated
from core.model import GatewaySpec, User, UserSpec
from core.settings.label_families import quoted
from manager.state.store import View

Claims = Mapping[str, object]

_OTHER_PROJECT_CLAIMS = ("pipeline_id", "repositoryUuid", "oidc.circleci.com/project-id", "sub")
PROJECT_CLAIMS = ("repository_id", "project_id", *_OTHER_PROJECT_CLAIMS)
"""Without one of them, a job of any customer of the CI system could match. Others can take over a project's name."""
_URL = re.compile(
    r"(https://([a-z0-9.-]+|\[[0-9a-f:]+\])|http://(localhost|127\.0\.0\.1|\[::1\]))(:\d{1,5})?(/[!-~]{0,2000})?",
    re.ASCII,
)
_SUBJECT = re.compile(r"[ -~]{1,255}")
_EMAIL = re.compile(r"[!-?A-~]{1,64}@[\w.-]{1,253}", re.ASCII)


def is_safe_url(url: object, issuer: str = "") -> bool:
    """Return whether `url` has HTTPS, or plain HTTP on loopback. `issuer` is the issuer that refers to it, if any."""
    if not isinstance(url, str) or not _URL.fullmatch(url):
        return False
    if url.startswith("https:"):
        return True
    # A remote issuer must not direct the manager to a plain HTTP server on the manager's own host.
    return not issuer or issuer.startswith("http:")


def check_provider(spec: GatewaySpec) -> None:
    """Raise InvalidArgument if the gateway's settings for OIDC are wrong or incomplete."""
    if spec.oidc_issuer or spec.oidc_client_id or spec.oidc_client_secret:
        if not (spec.oidc_issuer and spec.oidc_client_id):
            raise InvalidArgument("a provider needs both --oidc-issuer and --oidc-client-id")
        _check_issuer(spec.oidc_issuer)


def check_identity(view: View, spec: UserSpec) -> None:
    """Raise InvalidArgument unless the user's account, address, or issuer and claims, are valid and unique."""
    if spec.account:
        _check_account(view, spec)
        _check_against_stored_users(view, spec)
    elif spec.issuer or spec.claims:
        _check_ci_system(spec)
        _check_against_stored_users(view, spec)
    elif spec.email:
        _check_email(spec.email)
        _check_against_stored_users(view, spec)


def subject_of(claims: Claims) -> str:
    """Return the value of `User.subject` for a person's claims."""
    return f"{claims['iss']} {claims['sub']}"


def find_by_account(view: View, claims: Claims) -> User | None:
    """Return the user to whom an admin has given this issuer and subject."""
    return next((user for user in view.all(User) if user.spec.account == subject_of(claims)), None)


def find_person(view: View, claims: Claims) -> User:
    """Return the user who has this account or has logged in with it, or else the one with its verified address."""
    if named := find_by_account(view, claims):
        return named
    people = [user for user in view.all(User) if user.spec.email]
    for user in people:
        if user.subject == subject_of(claims):
            return user
    if _text(claims.get("email_verified")) != "true":
        raise Unauthenticated(f"the provider does not state that your e-mail address is verified: {_remedy(claims)}")
    email = str(claims.get("email", ""))
    if email.isascii():  # `lower` turns some other characters, such as the Kelvin sign, into ASCII letters
        for user in people:
            if user.spec.email.lower() == email.lower():
                return user
    raise Unauthenticated(f"no user has the address {quoted(email)}: ask an admin for `pyswarm user add --email`")


def find_job(view: View, claims: Claims) -> User:
    """Return the user whose issuer and claims all match. If several match, one must have all claims of the others."""
    found = [user for user in view.all(User) if _matches_job(user.spec, claims)]
    if not found:
        keys = (*PROJECT_CLAIMS, "ref", "ref_path", "environment")
        shown = (f"{key}={quoted(_text(claims[key]))}" for key in keys if key in claims)
        raise Unauthenticated(
            f"no user has this job's claims ({', '.join(shown)}): ask an admin to compare them with "
            "`pyswarm user inspect NAME`"
        )
    best = max(found, key=lambda user: len(user.spec.claims))
    others = [user for user in found if user is not best]
    if not all(user.spec.claims.keys() < best.spec.claims.keys() for user in others):
        names = ", ".join(sorted(user.spec.name for user in found))
        raise Unauthenticated(f"this job matches the users {names}: ask an admin for a user with all of their claims")
    return best


def _remedy(claims: Claims) -> str:
    """Return the advice for a person without a verified address. Some providers show the subject nowhere else."""
    subject = str(claims["sub"])
    if not _SUBJECT.fullmatch(subject):
        return "verify it there"
    command = f"pyswarm user add NAME --grant ROLE:TEAM --subject {shlex.quote(subject)}"
    advice = f"verify it there, or ask an admin for `{command}`"
    return f"{advice}. For a user who has never signed in, it is `user update NAME --subject ...`"


def _matches_job(spec: UserSpec, claims: Claims) -> bool:
    if spec.issuer != claims["iss"]:
        return False
    return all(_text(claims.get(key)) == value for key, value in spec.claims.items())


def _text(value: object) -> str:
    """Return a claim as an admin writes it. It is empty for a list or an object, which no user's claim matches."""
    if isinstance(value, str):
        return value
    if isinstance(value, bool | int):
        return json.dumps(value)
    return ""


def _check_ci_system(spec: UserSpec) -> None:
    if spec.email:
        raise InvalidArgument("a user is a person with --email, or a CI system with --issuer and --claim, not both")
    _check_issuer(spec.issuer)
    if not all(key and value for key, value in spec.claims.items()):
        raise InvalidArgument("each claim needs a name and a value, such as --claim ref=refs/heads/main")
    if spec.claims.keys().isdisjoint(PROJECT_CLAIMS):
        raise InvalidArgument(
            "jobs of other projects could log in as this user: add --claim repository_id=NUMBER for GitHub, "
            f"--claim project_id=NUMBER for GitLab, or one of the claims {', '.join(_OTHER_PROJECT_CLAIMS)}"
        )


def _check_account(view: View, spec: UserSpec) -> None:
    if spec.email or spec.issuer or spec.claims:
        raise InvalidArgument("a user with --subject cannot also have --email, --issuer or --claim")
    issuer, _, subject = spec.account.partition(" ")
    _check_issuer(issuer)
    if not _SUBJECT.fullmatch(subject):
        raise InvalidArgument("invalid subject: give the person's claim `sub`, which has up to 255 ASCII characters")
    for user in view.all(User):
        if user.spec.name != spec.name and spec.account in (user.spec.account, user.subject):
            raise InvalidArgument(f"the user {user.spec.name} has this subject already: add grants to that user")


def _check_email(email: str) -> None:
    if not _EMAIL.fullmatch(email):
        raise InvalidArgument(f"invalid e-mail address {quoted(email)}: write it in ASCII, like ana@example.com")


def _check_against_stored_users(view: View, spec: UserSpec) -> None:
    """Refuse the identity of another user, and a new identity for a person who has logged in."""
    for user in view.all(User):
        is_same = _has_same_identity(user.spec, spec)
        if user.spec.name != spec.name and is_same:
            what = "e-mail address" if spec.email else "issuer and these claims"
            raise InvalidArgument(f"the user {user.spec.name} has this {what} already: add grants to that user")
        if user.spec.name == spec.name and user.subject and not is_same:
            raise InvalidArgument(
                f"{spec.name} has logged in, so the account at the provider counts, even with a new address. For "
                "another account, remove the user and add it again"
            )


def _has_same_identity(one: UserSpec, other: UserSpec) -> bool:
    is_same_person = one.email.lower() == other.email.lower() and one.account == other.account
    return is_same_person and one.issuer == other.issuer and dict(one.claims) == dict(other.claims)


def _check_issuer(issuer: str) -> None:
    if not is_safe_url(issuer) or "?" in issuer or "#" in issuer:
        raise InvalidArgument(
            "invalid issuer: give the https:// URL in the claim `iss` of its tokens, such as https://gitlab.com"
        )
