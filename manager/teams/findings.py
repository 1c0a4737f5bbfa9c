"""Findings about tokens that must be replaced, and about suspended logins. Only an admin can fix these."""

from collections.abc import Iterable, Iterator

from core.clock import SECOND
from core.model import Token, User
from core.words import shortened
from manager.finding import Code, Finding, Severity, Subject, SubjectKind, roughly
from manager.rules.teams import gateway_of
from manager.state.store import View
from manager.teams.users import ID_LENGTH

_WEEK = 7 * 24 * 3600 * SECOND
_NOTICE = 2 * _WEEK
_LONGEST_LIST = 200
"""In bytes."""


def of_tokens(view: View, now: int) -> Iterator[Finding]:
    """Yield a warning for each token near its end. It stays for a week, so that the expiry causes no all-clear."""
    if gateway_of(view) is None:
        return
    if suspended := sorted(user.spec.name for user in view.all(User) if user.spec.is_suspended):
        names = shortened(", ".join(suspended), _LONGEST_LIST)
        yield Finding(
            Code.TOKEN,
            Severity.WARNING,
            f"since the cluster's restore, these users cannot log in through OIDC: {names}",
            "remove the users and grants that were removed after the backup, then confirm the others",
            command="pyswarm user confirm --all",
            subject=Subject(SubjectKind.CLUSTER, "users"),
        )
    for user in view.all(User):
        for token in _last_of_each_device(user):
            left = token.expires_at - now
            if -_WEEK < left < _NOTICE:
                yield _expiry(user, token, left)


def _last_of_each_device(user: User) -> Iterable[Token]:
    """Leave out tokens that end with another, and those that are meant to be brief, such as invitations."""
    lasting = [token for token in user.tokens if not token.parent and token.expires_at - token.created_at > _NOTICE]
    lasting.sort(key=lambda token: token.expires_at)
    return {token.device: token for token in lasting}.values()


def _expiry(user: User, token: Token, left: int) -> Finding:
    """The texts omit the device, whose name the user has chosen."""
    name = user.spec.name
    token_id = token.digest[:ID_LENGTH]
    when = f"expires in {roughly(left)}" if left > 0 else f"expired {roughly(-left)} ago"
    return Finding(
        Code.TOKEN,
        Severity.WARNING,
        f"the token {token_id} of {name} {when}",
        f"replace it with `pyswarm user token {name}`, or for a person `pyswarm user invite {name}`; then revoke it",
        command=f"pyswarm user revoke {name} {token_id}",
        # The name gives each user a separate message.
        subject=Subject(SubjectKind.CLUSTER, f"user {name}"),
    )
