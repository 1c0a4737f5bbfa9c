import click
import pytest

from pyswarm.cli.main import COMMANDS, cli
from pyswarm.cli.parsing.usage import closest, closest_flag, explain
from pyswarm.cli.service import service


def flags_of(verb: str) -> set[str]:
    command = service.get_command(None, verb)
    return {name for param in command.params for name in param.opts if name.startswith("--")}


@pytest.mark.parametrize(
    ("typed", "meant"),
    [("servce", "service"), ("inti", "init"), ("jion", "join"), ("nodes", "node"), ("create", None), ("stpo", "stop")],
)
def test_mistyped_command_suggests_a_similar_one(typed, meant):
    assert closest(typed, COMMANDS) == meant


def test_flags_ending_in_add_are_suggested_only_for_update():
    create, update = flags_of("create"), flags_of("update")
    added = {flag for flag in update if flag.endswith("-add") and flag.removesuffix("-add") in create}
    assert {"--publish-add", "--env-add", "--secret-add"} <= added
    for flag in added:
        assert closest_flag(flag.removesuffix("-add"), update) == flag
        assert closest_flag(flag, create) == flag.removesuffix("-add")


def test_mistyped_publish_flag_suggests_publish_add_not_publish_rm():
    assert closest_flag("--publsh", flags_of("update")) == "--publish-add"


def test_error_names_the_flag_whose_number_is_out_of_range():
    with pytest.raises(click.UsageError) as refused:
        cli.main(["daemon", "--timeout-factor", "21"], "pyswarm", standalone_mode=False)
    message, status = explain(refused.value)
    assert message.startswith('invalid argument "21" for "--timeout-factor" flag: write a number from 1 to 20\n')
    assert status == 125


def test_error_for_a_surplus_argument_contains_the_maximum_number_of_arguments():
    with pytest.raises(click.UsageError) as refused:
        cli.main(["check", "192.0.2.1", "192.0.2.2"], "pyswarm", standalone_mode=False)
    assert explain(refused.value)[0].startswith("pyswarm: 'pyswarm check' requires at most 1 argument\n")
