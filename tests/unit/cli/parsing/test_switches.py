import pytest
from hypothesis import given
from hypothesis import strategies as st

from core.errors import InvalidArgument
from pyswarm.cli.parsing.commands import normalize_switches

SWITCHES = {"-d": "", "--detach": "", "-q": "", "--tty": "--no-tty"}
VALUED = {"-n", "--name"}


def normalize(*arguments: str, interspersed: bool = True) -> list[str]:
    return normalize_switches(arguments, SWITCHES, VALUED, interspersed)


def test_boolean_flag_accepts_true_and_false():
    assert normalize("--detach=true", "web") == ["--detach", "web"]
    assert normalize("--detach=false", "web") == ["web"]
    assert normalize("-d=1", "-q=F", "web") == ["-d", "web"]


def test_value_false_becomes_the_negative_flag():
    assert normalize("--tty=false", "web") == ["--no-tty", "web"]
    assert normalize("--tty", "--tty=0") == ["--no-tty"]
    assert normalize("--tty=true") == ["--tty"]


def test_last_occurrence_of_a_flag_wins():
    assert normalize("--detach", "--detach=false") == []
    assert normalize("--detach=false", "--detach") == ["--detach"]


def test_value_that_looks_like_a_flag_is_not_changed():
    assert normalize("--name", "--detach=false", "web") == ["--name", "--detach=false", "web"]
    assert normalize("--name=--detach=false") == ["--name=--detach=false"]
    assert normalize("-n=5") == ["-n", "5"]


def test_flags_after_an_image_or_double_dash_are_not_changed():
    assert normalize("-d=true", "image", "--detach=false", interspersed=False) == ["-d", "image", "--detach=false"]
    assert normalize("--", "--detach=false") == ["--", "--detach=false"]
    assert normalize("web", "--detach=true") == ["web", "--detach"]


def test_value_other_than_true_or_false_is_refused_with_a_hint():
    with pytest.raises(InvalidArgument, match='invalid argument "maybe" for "--detach" flag: write true or false'):
        normalize("--detach=maybe")


@given(st.lists(st.sampled_from(["a", "-d", "--detach", "--name=x", "-", "--unknown=1", "-n", "5"])))
def test_arguments_without_boolean_values_are_not_changed(arguments):
    assert normalize(*arguments) == arguments
