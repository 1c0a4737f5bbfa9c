import shlex

import click
import pytest

from pyswarm.cli.main import cli
from pyswarm.cli.parsing.help_pages import EXAMPLES, FILTERS


@pytest.fixture
def files(tmp_path, monkeypatch):
    """A working directory with the file that an example reads."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "agent.env").write_text("A=1\n")


@pytest.mark.parametrize("example", [line for lines in EXAMPLES.values() for line in lines])
def test_every_example_can_be_parsed(files, example):
    words = shlex.split(example.split(" | ")[-1].split(" < ")[0].split(" > ")[0])
    assert words.pop(0) == "pyswarm"
    command, path = cli, []
    while isinstance(command, click.Group):
        path.append(words.pop(0))
        command = command.get_command(None, path[-1])
    assert example in EXAMPLES[" ".join(path)]
    command.make_context(path[-1], words)


def commands_with(flag):
    groups = [((), cli)]
    while groups:
        path, group = groups.pop()
        for name in group.list_commands(None):
            command = group.get_command(None, name)
            if isinstance(command, click.Group):
                groups.append(((*path, name), command))
            elif any(flag in param.opts for param in command.params):
                yield " ".join((*path, name)).removeprefix("system ")


def test_filter_keys_of_every_command_are_documented():
    assert set(commands_with("--filter")) == FILTERS.keys()
