import shlex

import pytest
from hypothesis import given
from hypothesis import strategies as st

from core.errors import InvalidArgument
from pyswarm.client.compose.document import Place
from pyswarm.client.compose.readings import Readings
from pyswarm.client.compose.shell_words import words_of


def split_words(text: str, like_docker: bool = True) -> list[str]:
    return words_of(text, Place("stack.yml", 1), "command", Readings(like_docker=like_docker))


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("", []),
        (" top  -b\n", ["top", "-b"]),
        ("sh -c 'a && b' && c", ["sh", "-c", "a && b", "&&", "c"]),
        (r'"a\"b" a\ b "\n" ' + r"'\n'", ['a"b', "a b", "n", r"\n"]),
        ("--x=\"a b\"c'd e' ''", ["--x=a bcd e", ""]),
        ("a#b # comment 'x\nc", ["a#b", "c"]),
        ("a \\\n  --b e\\\nf", ["a", "--b", "ef"]),
        ("a\u00a0b", ["a\u00a0b"]),
    ],
)
def test_text_is_split_like_in_a_shell(text, words):
    assert split_words(text) == words


@pytest.mark.parametrize("text", ["a 'b", 'a "b', "a \\", "a'", 'a"\\"'])
def test_open_quote_is_refused(text):
    with pytest.raises(InvalidArgument, match="a closing quote is missing"):
        split_words(text)


@given(st.lists(st.text("ab '\"\\#\n$", max_size=6)), st.booleans())
def test_quoted_words_stay_as_they_are(words, like_docker):
    assert split_words(shlex.join(words), like_docker) == words


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("a #b", ["a", "#b"]),
        ("a 'b;' && c", ["a", "b;"]),
        ("a 2>&1", ["a"]),
        (r'a\tb "\n"', ["a\tb", "\n"]),
        ("a $(b 'c d') `e f`", ["a", "$(b 'c d')", "`e f`"]),
        ("a (b) # Compose refuses this", ["a", "(b)"]),
    ],
)
def test_compose_splits_in_its_own_way(text, words):
    assert split_words(text, like_docker=False) == words
