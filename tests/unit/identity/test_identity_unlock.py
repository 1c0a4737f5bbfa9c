"""The text form of the unlock key. CA_08 refers to docs/internals/swarm-behaviour.md."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from core.errors import InvalidArgument
from identity.unlock import new_unlock_key, parse_unlock_key, unlock_key_text


@given(st.binary(min_size=32, max_size=32))
def test_CA_08_printed_key_can_be_parsed(key: bytes) -> None:
    text = unlock_key_text(key)
    assert len(text) == len("SWMKEY-1-") + 43
    assert parse_unlock_key(f" {text}\n") == key


def test_CA_08_keys_of_docker_swarm_are_accepted() -> None:
    assert len(parse_unlock_key("SWMKEY-1-LeiulEu4ktwFBVffdMDtx/VyFiZ5zBK8zPOxAJYa8Jg")) == 32


def test_CA_08_new_keys_differ_and_an_empty_key_has_no_text() -> None:
    assert new_unlock_key() != new_unlock_key()
    assert unlock_key_text(b"") == ""


@pytest.mark.parametrize(
    "text",
    ["", "SWMKEY-1-", "SWMKEY-1-abc", f"SWMKEY-2-{43 * 'A'}", f"SWMKEY-1-{43 * '!'}", f"SWMKEY-1-{43 * 'é'}", 43 * "A"],
)
def test_CA_08_error_does_not_quote_the_invalid_key(text: str) -> None:
    with pytest.raises(InvalidArgument, match="looks like SWMKEY-1-<43 characters>") as refusal:
        parse_unlock_key(text)
    assert not text or text not in refusal.value.message or text == "SWMKEY-1-"
