"""Any text is either a valid ID token, or is refused with an error that does not quote it."""

import asyncio
import json
import time
from base64 import urlsafe_b64encode
from contextlib import suppress

import jwt
from hypothesis import given
from hypothesis import strategies as st

from core.errors import Unauthenticated
from core.model import User, UserSpec
from manager.state.store import Store
from manager.teams.oidc import find_job, find_person
from pyswarm.daemon.access.issuers import ALGORITHMS, Issuer
from tests.support.servers.oidc import SigningIssuer

URL, AUDIENCE = "https://ci.test", "https://ops.test:2376"
SIGNER = SigningIssuer(URL)
CLAIMS = {"iss": URL, "aud": AUDIENCE, "sub": "job", "exp": int(time.time()) + 24 * 3600, "project_id": "42"}
TOKEN = SIGNER.sign(json.dumps(CLAIMS).encode())

texts = st.text(st.characters(exclude_categories=()), max_size=8) | st.sampled_from([URL, AUDIENCE, "42", *ALGORITHMS])
values = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | texts,
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(texts, inner, max_size=2),
    max_leaves=3,
)


def some_of(*keys: str) -> st.SearchStrategy[dict]:
    return st.dictionaries(st.sampled_from(keys), values, max_size=2)


def verified(token: str, key: dict = SIGNER.public_key) -> dict | None:
    class Offline(Issuer):
        async def fetch(self, *_: object) -> dict:
            return {"issuer": URL, "keys": [key]}

    message = ""
    try:
        return asyncio.run(Offline(URL).verify(token, AUDIENCE))
    except Unauthenticated as error:
        message = error.message
    assert "eyJ" not in message
    return None


def test_unchanged_token_is_valid() -> None:
    assert verified(TOKEN) == CLAIMS


@given(st.integers(0, len(TOKEN)), st.integers(0, 5), st.text(max_size=3) | st.text("Aa0_-.=", max_size=3))
def test_changed_token_is_valid_only_with_the_same_signed_part(at: int, cut: int, added: str) -> None:
    token = TOKEN[:at] + added + TOKEN[at + cut :]
    assert verified(token) is None or token.rpartition(".")[0] == TOKEN.rpartition(".")[0]


@given(some_of("alg", "kid", "crit", "b64", "typ", "jwk", "jku"))
def test_signed_token_with_any_header_is_valid_only_with_the_algorithm_of_its_key(changes: dict) -> None:
    header = {"alg": "ES256", **changes}
    signed = b".".join(urlsafe_b64encode(json.dumps(part).encode()).rstrip(b"=") for part in (header, CLAIMS))
    signature = urlsafe_b64encode(jwt.get_algorithm_by_name("ES256").sign(signed, SIGNER.key)).rstrip(b"=")
    assert verified((signed + b"." + signature).decode()) is None or header["alg"] == "ES256"


@given(some_of("kty", "crv", "x", "y", "d", "alg", "use", "kid"))
def test_any_published_key_verifies_the_token_or_is_ignored(changes: dict) -> None:
    assert verified(TOKEN, {**SIGNER.public_key, **changes}) in (None, CLAIMS)


@given(some_of(*CLAIMS, "nbf", "iat", "azp", "jti", "email", "email_verified", "ref"))
def test_any_signed_claims_match_only_the_right_user(changes: dict) -> None:
    if (claims := verified(SIGNER.sign(json.dumps({**CLAIMS, **changes}).encode()))) is None:
        return
    assert (claims["iss"], AUDIENCE in claims["aud"], isinstance(claims["sub"], str)) == (URL, True, True)
    assert time.time() - 120 < int(claims["exp"]) < 1 << 32
    view = Store().transaction()
    view.create(User("c", spec=UserSpec("ci", issuer=URL, claims={"project_id": "42"})))
    view.create(User("a", spec=UserSpec("ana", email="ana@example.com")))
    with suppress(Unauthenticated):
        assert (find_job(view, claims).id, str(claims["project_id"])) == ("c", "42")
    with suppress(Unauthenticated):
        raise AssertionError(find_person(view, claims))
