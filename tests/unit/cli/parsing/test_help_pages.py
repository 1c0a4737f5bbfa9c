import re
import shlex

import click
import pytest

from pyswarm.cli.main import COMMANDS, cli
from pyswarm.cli.parsing.help_pages import EXAMPLES, FILTERS, FIRST_EXAMPLES
from tests.support.commands.pyswarm_here import pyswarm


@pytest.fixture
def files(tmp_path, monkeypatch):
    """A working directory with the files that the examples read."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "agent.env").write_text("A=1\n")
    (tmp_path / "compose.yml").write_text("services: {}\n")


def parsed(example):
    """Parse a command line, and return the name of its command."""
    words = shlex.split(example.split(" | ")[-1].split(" < ")[0].split(" > ")[0], comments=True)
    assert words.pop(0) == "pyswarm"
    command, path = cli, []
    while isinstance(command, click.Group):
        path.append(words.pop(0))
        command = command.get_command(None, path[-1])
    command.make_context(path[-1], words)
    return " ".join(path)


def sections(command):
    """Return the first word of each entry in the command's help, by section."""
    parts = re.findall(r"^([A-Z].*):\n((?:  .*\n)+)", pyswarm(f"{command} --help").stdout, re.MULTILINE)
    return {heading: re.findall(r"^  (?:-\w, )?(\S+)", text, re.MULTILINE) for heading, text in parts}


@pytest.mark.parametrize("example", [line for lines in EXAMPLES.values() for line in lines])
def test_every_example_can_be_parsed(files, example):
    assert example in EXAMPLES[parsed(example)]


def test_main_help_begins_with_examples_and_lists_each_command_once(files):
    assert list(map(parsed, FIRST_EXAMPLES)) == ["init", "deploy", "status"]
    (first, examples), *groups, (last, _) = sections("").items()
    assert (first, len(examples), groups[0][1][0], last) == ("Examples", 3, "deploy", "Options")
    assert [name for _, names in groups for name in names] == list(COMMANDS)


def test_daily_commands_have_examples():
    groups = ("stack", "service", "route")
    daily = {f"{group} {name}" for group in groups for name in cli.get_command(None, group).list_commands(None)}
    assert (daily | set(sections("")["Inspect and debug"])) - EXAMPLES.keys() == set()


@pytest.mark.parametrize(
    ("name", "general"), [("create", {"--name", "--mode", "--dry-run"}), ("update", {"--force", "--rollback"})]
)
def test_each_flag_of_a_service_is_in_one_section(name, general):
    shown = sections(f"service {name}")
    del shown["Examples"]
    assert set(shown["Options"]) == general | {"--replicas", "--detach", "--quiet", "--help"}
    params = cli.get_command(None, "service").get_command(None, name).params
    flags = [max(param.opts, key=len) for param in params if isinstance(param, click.Option)]
    assert sorted(flag for flags in shown.values() for flag in flags) == sorted([*flags, "--help"])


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
