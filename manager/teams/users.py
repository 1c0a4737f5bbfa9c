"""Users and their tokens. The store has only the digests of tokens."""

import hashlib
import re
from collections.abc import Iterable

from core.clock import SECOND
from core.errors import InvalidArgument, ResourceExhausted, Unauthenticated
from core.model import Team, Token, TokenChange, User, UserSpec
from core.settings.label_families import quoted
from core.settings.teams import Access, parse_grant
from manager.state.store import Transaction, View
from manager.teams.oidc import check_identity

INVITATION_LIFETIME = 24 * 3600 * SECOND
TOKEN_LIFETIME = 90 * 24 * 3600 * SECOND
LONGEST_LIFETIME = 731 * 24 * 3600 * SECOND
MOST_USERS = 1_000
MOST_TOKENS = 200
"""Of one user."""
ID_LENGTH = 12
"""A token's id is this many characters of its digest."""
_NAME = re.compile(r"[A-Za-z0-9][\w.@+-]{0,63}", re.ASCII)


class InvalidToken(Unauthenticated):
    def __init__(self) -> None:
        super().__init__(
            "this token or invitation has expired, or was used or revoked: ask an admin for `pyswarm user invite`, "
            "and run `pyswarm login` again. For PYSWARM_TOKEN, get a new one from `pyswarm user token`"
        )


def check_spec(view: View, spec: UserSpec) -> None:
    """Raise an error if the cluster cannot have this user, which may replace the one with its name."""
    if not _NAME.fullmatch(spec.name):
        raise InvalidArgument(
            f"invalid user name {quoted(spec.name)}: use up to 64 letters, digits and `_.@+-`, beginning with a letter "
            "or digit"
        )
    for role, name in map(parse_grant, spec.grants):
        if role is Access.ADMIN:
            continue
        team = view.named(Team, name)
        if team is None or team.spec.name != name:
            raise InvalidArgument(f"there is no team {quoted(name)}: see `pyswarm team ls`, or create it first")
    check_identity(view, spec)
    if view.named(User, spec.name) is None and len(view.all(User)) >= MOST_USERS:
        raise ResourceExhausted(f"the cluster has {MOST_USERS} users already: remove some")


def digest_of(secret: str) -> str:
    """Return what the store keeps of a token. Tokens are random and long, so a fast hash is enough."""
    return hashlib.sha256(secret.encode(errors="replace")).hexdigest()


def find_token(view: View, digest: str, now: int, is_invitation: bool = False) -> tuple[User, Token]:
    """Return a valid token with its user. Raises InvalidToken."""
    for user in view.find(User, "token", digest):
        for token in valid_tokens(user.tokens, now):
            if token.digest == digest and token.is_invitation == is_invitation:
                return user, token
    raise InvalidToken


def valid_tokens(tokens: Iterable[Token], now: int) -> tuple[Token, ...]:
    """Return the unexpired tokens whose parents, if any, are valid too. A parent must come before its children."""
    found: dict[str, Token] = {}
    for token in tokens:
        if now < token.expires_at and (not token.parent or token.parent in found):
            found[token.digest] = token
    return tuple(found.values())


def change_tokens(tx: Transaction, change: TokenChange, now: int) -> None:
    """Apply the change, and forget the user's expired tokens. Raises Unauthenticated and ResourceExhausted."""
    user = tx.get(User, change.user_id)
    if user is None:
        raise InvalidToken
    digests = {token.digest for token in user.tokens}
    if not digests.issuperset(change.removed):
        raise InvalidToken
    if change.subject and user.subject not in ("", change.subject):
        raise Unauthenticated(f"the user {user.spec.name} belongs to another account of the provider")
    if change.id_token is not None and user.spec.is_suspended:
        raise Unauthenticated(
            "logins through OIDC wait since the cluster was restored from a backup: ask an admin for "
            f"`pyswarm user confirm {user.spec.name}`"
        )
    used = valid_tokens(user.id_tokens, now)
    if change.id_token is not None:
        if any(token.digest == change.id_token.digest for token in user.id_tokens):
            raise Unauthenticated("this ID token was used before: get a new one for each login")
        used += (change.id_token,)
    kept = [token for token in user.tokens if token.digest not in change.removed]
    if change.added:
        kept.append(change.added)
    tokens = valid_tokens(kept, now)
    if change.added and max(len(tokens), len(used)) > MOST_TOKENS:
        raise ResourceExhausted(
            f"{user.spec.name} has {MOST_TOKENS} tokens already: wait until some expire, or use `pyswarm user revoke`"
        )
    tx.change(user, tokens=tokens, subject=change.subject or user.subject, id_tokens=used)
