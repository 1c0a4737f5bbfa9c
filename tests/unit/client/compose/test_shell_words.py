import shlex

import pytest
from hypothesis import given
from hypothesis import strategies as st

from core.errors import InvalidArgument
from pyswarm.client.compose.shell_words import split_words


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


@given(st.lists(st.text("ab '\"\\#\n$", max_size=6)))
def test_quoted_words_stay_as_they_are(words):
    assert split_words(shlex.join(words)) == words
