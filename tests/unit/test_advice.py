"""The commands and the pages of the manual that the product's texts name exist."""

import ast
import re
from collections.abc import Iterator
from itertools import takewhile
from pathlib import Path

import click
import pytest

from pyswarm.cli.main import cli
from pyswarm.common.manual import manual_files
from pyswarm.dashboard.manual import page_of
from pyswarm_orchestrator import PACKAGES

PROJECT = Path(__file__).parents[2]
VALUE = "{}"
"""Stands for what an f-string inserts."""
COMMAND = re.compile(r"`pyswarm ([^`]+)`|(?:^ *|: )pyswarm ([^`;,\n]+?)(?=[;,\n]|\. |$)")


def texts_in(node: ast.AST) -> Iterator[str]:
    """Yield the strings in the code, without docstrings."""
    if isinstance(node, ast.JoinedStr):
        yield "".join(part.value if isinstance(part, ast.Constant) else VALUE for part in node.values)
    elif isinstance(node, ast.Constant) and isinstance(node.value, str):
        yield node.value
    elif not (isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)):
        for child in ast.iter_child_nodes(node):
            yield from texts_in(child)


@pytest.fixture(scope="module")
def texts() -> list[tuple[str, str]]:
    files = (file for package in PACKAGES if package != "proto" for file in (PROJECT / package).rglob("*.py"))
    return [(str(file.relative_to(PROJECT)), text) for file in files for text in texts_in(ast.parse(file.read_text()))]


def unknown_words(line: str) -> list[str]:
    """Return the subcommand or the flags that pyswarm does not have. `line` is what follows `pyswarm`."""
    command, words = cli, line.partition(" -- ")[0].split()
    while isinstance(command, click.Group) and words and not words[0].startswith("-"):
        word = words.pop(0)
        if "{" in word or word.isupper():
            return []
        if (command := command.get_command(None, word)) is None:
            return [word]
    if not command.context_settings.get("allow_interspersed_args", True):  # the rest is a container's command
        words = list(takewhile(lambda word: word.startswith("-"), words))
    known = {flag for param in command.params for flag in (*param.opts, *param.secondary_opts)} | {"--help"}
    flags = (word.partition("=")[0] for word in words if word.startswith("--") and "{" not in word)
    return [flag for flag in flags if flag not in known]


@pytest.mark.parametrize(
    ("line", "unknown"), [("node drain w1", ["drain"]), ("node rm --now {}", ["--now"]), ("node rm --force {}", [])]
)
def test_unknown_commands_and_flags_are_found(line: str, unknown: list[str]):
    assert unknown_words(line) == unknown


def test_each_named_command_exists_with_its_flags(texts: list[tuple[str, str]]):
    """Without backticks, `pyswarm` may begin a sentence. So it only counts before the name of a command."""
    named = [
        (file, quoted or plain)
        for file, text in texts
        for quoted, plain in COMMAND.findall(text)
        if quoted or cli.get_command(None, plain.partition(" ")[0])
    ]
    assert len(named) > 300
    assert [(file, line, unknown) for file, line in named if (unknown := unknown_words(line))] == []


def test_each_named_page_exists_with_its_heading(texts: list[tuple[str, str]]):
    named = {found for _, text in texts for found in re.findall(r"(docs/[\w/-]+\.md)#?([\w-]*)", text)}
    assert named
    for page, anchor in named:
        assert page in manual_files()
        assert not anchor or f'id="{anchor}"' in page_of(page), (page, anchor)
