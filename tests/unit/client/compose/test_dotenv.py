"""Compose's grammar for `.env` and `env_file`. tests/compose compares it with the real program."""

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyswarm.client.compose.document import StackError
from pyswarm.client.compose.dotenv import assignments


def values(text: str) -> dict[str, str | None]:
    return {item.name: item.value for item in assignments(text, ".env", {"SET": "set"}, {"OLD": "old"})}


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("export A = a b  # c", "a b"),
        ("A: a#b", "a#b"),
        ("A= #a", "#a"),
        ("A=", ""),
        ("A=a\\nb'", "a\\nb'"),
        ("A='$SET\\n\\'\n#' # c", "$SET\\n'\n#"),
        ('A="$SET\\n\\"\\$SET\\\\\\0101\\x"#c', 'set\n"$SET\\A\\x'),
        ("B=b\nSET=mine\nA=$B $SET $OLD ${NONE:-d} $$ $", "b set old d $ $"),
        ("B='b' A=1", "1"),
        ("A", None),
    ],
)
def test_value_is_read_as_by_compose(text, value):
    assert values(text)["A"] == value


def test_name_alone_takes_the_value_of_a_variable():
    assert values("SET\n# a comment\n\n  a.b-c[1]=2\n") == {"SET": "set", "a.b-c[1]": "2"}


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("a b=1", "invalid variable name"),
        ("=1", "invalid variable name"),
        ('B="b', "a closing quote is missing"),
        ("B=${", "invalid interpolation format"),
        ("B=${NONE:?set it}", "required variable NONE is missing a value: set it"),
    ],
)
def test_malformed_line_is_refused_with_its_number(line, message):
    with pytest.raises(StackError, match=rf"^\.env:4: {message}"):
        values(f"A='1\n2'\n\n{line}\n")


def test_values_that_double_themselves_are_limited():
    with pytest.raises(StackError, match="longer than 16 MiB"):
        values("A=a\n" + "A=$A$A\n" * 60)


@given(st.text("AB=: #'\"\\$0{}-\n\r", max_size=30))
def test_any_text_is_read_or_refused(text):
    with suppress(StackError):
        assert all(values(text))
