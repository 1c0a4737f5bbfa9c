"""Users and their tokens. Docker's API does not have them."""

from time import time_ns

from core.model import User, UserSpec
from manager.teams.users import ID_LENGTH, valid_tokens
from pyswarm.common import api
from pyswarm.common.json_objects import omit_zero
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import show_meta, show_time, sorted_by_key


def read_user_spec(body: object) -> UserSpec:
    fields = Fields(body)
    spec = UserSpec(
        name=fields.text("Name"),
        labels=fields.labels("Labels"),
        grants=tuple(dict.fromkeys(fields.texts("Grants"))),
        email=fields.text("Email"),
        issuer=fields.text("Issuer"),
        claims=fields.labels("Claims"),
        account=fields.text("Account"),
        is_suspended=fields.flag("Suspended"),
    )
    fields.refuse_others()
    return spec


def show_user(user: User) -> api.User:
    spec = user.spec
    return {
        **show_meta(user.id, user.meta),
        "Spec": {
            "Name": spec.name,
            "Labels": sorted_by_key(spec.labels),
            "Grants": list(spec.grants),
            "Email": spec.email,
            "Issuer": spec.issuer,
            "Claims": sorted_by_key(spec.claims),
            **omit_zero(Account=spec.account, Suspended=spec.is_suspended),
        },
        "Tokens": [
            {
                "ID": token.digest[:ID_LENGTH],
                "CreatedAt": show_time(token.created_at),
                "ExpiresAt": show_time(token.expires_at),
                "Device": token.device,
                "Invitation": token.is_invitation,
            }
            for token in valid_tokens(user.tokens, time_ns())
        ],
    }
