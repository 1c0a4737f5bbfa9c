"""The patterns of `.dockerignore`."""

import pytest

from core.errors import InvalidArgument
from pyswarm.client.images.dockerignore import Ignored


@pytest.mark.parametrize(
    ("text", "ignored", "kept"),
    [
        ("*.md", "a.md a.md/b", "docs/a.md amd"),
        ("**/*.md", "a.md docs/a/b.md", "a.mdx"),
        ("**.md", "a.md docs/a.md", "md"),
        ("**/node_modules", "node_modules a/b/node_modules/c/d", "my_node_modules"),
        ("/a/./b/../c/", "a/c a/c/d", "a a/b"),
        ("a/**", "a/b a/b/c", "a ab"),
        ("te?t/[a-c][^x]", "test/ay", "test/ax test/dy te/t/ay"),
        ("a+(b)\n\\*", "a+(b) *", "aab c"),
        ("*.md\n!README*.md\nREADME-secret.md", "a.md README-secret.md", "README.md"),
        ("*\n! src", "a .git/b", "src src/a"),
        ("# a\r\n b \r\n\r\n #c", "b #c", "a"),
        (".\n/", "", "a .a"),
    ],
)
def test_patterns_have_dockers_meaning(text, ignored, kept):
    assert [path for path in f"{ignored} {kept}".split() if Ignored(text).has(path)] == ignored.split()


def test_ignored_folder_is_read_only_if_a_later_exception_may_name_a_path_in_it():
    assert Ignored("a\n!a/b/c").may_keep_below("a/b")
    assert Ignored("a\n!**/keep").may_keep_below("a")
    assert not Ignored("*\n!ab/c").may_keep_below("a")
    assert not Ignored("!a/b\na").may_keep_below("a")


@pytest.mark.parametrize("line", ["!", "a[", "a\\", "[z-a]"])
def test_malformed_pattern_is_refused(line):
    with pytest.raises(InvalidArgument, match="invalid pattern"):
        Ignored(line)
