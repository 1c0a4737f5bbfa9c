"""Lines that `docker stack` and Compose read differently: the key `version` decides, and a warning names the line."""

import json
from pathlib import Path

import pytest

from core.errors import InvalidArgument
from core.gotemplate import Template
from core.settings.task_template import FUNCTIONS
from pyswarm.client.compose.load import Stack, load
from pyswarm.client.compose.output import compose_file
from pyswarm.client.compose.services import service_body
from tests.support.compose_files import write

VERSIONS = {"docker": 'version: "3.8"\n', "compose": "\n"}
AS_DOCKER = 'read as by `docker stack`, because {} has `version: "3..."`'
AS_COMPOSE = 'read as by Compose, because {} has no `version: "3..."`'


@pytest.fixture(autouse=True)
def _in_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def loaded(reading: str, *services: str, rest: str = "", **variables: str) -> Stack:
    """Load one file for each text in `services`, which has keys of the service `web`. They are in line 3."""
    paths = [f"{number}.yml" for number, _ in enumerate(services)]
    for path, keys in zip(paths, services, strict=True):
        Path(path).write_text(f"{VERSIONS[reading]}services:\n  web: {{image: x, {keys}}}\n{rest}")
    return load(paths, variables, name="shop")


def both(*services: str, **variables: str) -> tuple[Stack, Stack]:
    return loaded("docker", *services, **variables), loaded("compose", *services, **variables)


def environment(stack: Stack) -> dict[str, str]:
    return stack.services["web"]["environment"]


@pytest.mark.parametrize(
    ("line", "docker", "compose", "warning"),
    [
        ('A="s3cret"', '"s3cret"', "s3cret", "keeps the quotes in the value, but Compose removes them"),
        ("A=s3cret # web", "s3cret # web", "s3cret", "but Compose removes them as a comment"),
        ("A=s3cret  ", "s3cret  ", "s3cret", "keeps spaces around the value"),
        ("A=s3cret${HOST}$$", "s3cret${HOST}$$", "s3cretdb$", "but Compose replaces variables and `$$`"),
        ("A", None, "s3cret", "but Compose also looks in `.env`"),
    ],
)
def test_version_decides_how_an_env_file_is_read(line, docker, compose, warning):
    write(a_env=f"HOST=db\n{line}\n", _env="A=s3cret\n")
    stacks = both("env_file: a.env")
    assert [environment(stack).get("A") for stack in stacks] == [docker, compose]
    for stack, reason in zip(stacks, (AS_DOCKER, AS_COMPOSE), strict=True):
        (text,) = stack.warnings
        assert text.startswith(f"{Path.cwd()}/a.env:2: `docker stack` ")
        assert warning in text
        assert text.endswith(reason.format("its compose file"))
        assert "s3cret" not in text


def test_lines_with_the_same_difference_share_a_warning():
    write(a_env="".join(f"A{number}='a'\n" for number in range(13)))
    (warning,) = loaded("compose", "env_file: a.env").warnings
    assert "a.env:1: also in line 2, 3, 4, 5, 6, 7, 8, 9, 10, 11 and 2 more: `docker stack` keeps" in warning


@pytest.mark.parametrize(
    ("text", "variables", "warned"),
    [
        ("export A=1\nB = 2\nC: 3\n", {"A": "1", "B": "2", "C": "3"}, [True, False]),
        ("A=\"s3cret\nB='b'\n", {"A": '"s3cret', "B": "'b'"}, [False, True]),
        ("A=s3cret${\n", {"A": "s3cret${"}, [False, True]),
        ("A=1\n\n# a comment\nB=a#b\n", {"A": "1", "B": "a#b"}, [False, False]),
    ],
)
def test_env_file_with_only_one_reading_gets_that_reading(text, variables, warned):
    write(a_env=text)
    stacks = both("env_file: a.env")
    assert [environment(stack) for stack in stacks] == [variables, variables]
    assert [bool(stack.warnings) for stack in stacks] == warned
    assert "s3cret" not in str([stack.warnings for stack in stacks])


@pytest.mark.parametrize("reading", VERSIONS)
def test_env_file_that_both_programs_refuse_is_refused_without_its_text(reading):
    write(a_env="A=1\ns3cret and more!\n")
    with pytest.raises(InvalidArgument, match=r"a\.env(:2|\): line 2): ") as caught:
        loaded(reading, "env_file: a.env")
    assert "s3cret" not in caught.value.message


def test_part_of_a_password_is_not_named_as_a_missing_variable():
    write(a_env="A=x$s3cret\n", _env="B=x$s3cret\n")
    warnings = str(loaded("compose", "env_file: a.env").warnings)
    assert "a.env:1: the value of A uses a variable that is not set" in warnings
    assert "/.env:1: the value of B uses a variable that is not set" in warnings
    assert "s3cret" not in warnings


@pytest.mark.parametrize(
    ("files", "key", "docker", "compose"),
    [
        (["command: 'paint --color #fff'"], "command", ["paint", "--color"], ["paint", "--color", "#fff"]),
        (["entrypoint: a && b"], "entrypoint", ["a", "&&", "b"], ["a"]),
        (["user: '${NONE:-$1$SET}'"], "user", "$1$SET", "$1value"),
        (["user: '${SET:-{a}}'"], "user", "value}", "value"),
        (["user: '${COMPOSE_PROJECT_NAME:-none}'"], "user", "none", "shop"),
        (["command: [old]", "command: "], "command", ["old"], None),
        (
            ["networks: {default: {aliases: [one]}}", "networks: {default: {aliases: [two]}}"],
            "networks",
            {"default": {"aliases": ["two"]}},
            {"default": {"aliases": ["one", "two"]}},
        ),
        (
            ["secrets: [a]", "secrets: [{source: a, target: t}]"],
            "secrets",
            [{"source": "a", "target": "t"}],
            [{"source": "a"}, {"source": "a", "target": "t"}],
        ),
    ],
)
def test_version_decides_the_value_of_a_key(files, key, docker, compose):
    stacks = both(*files, SET="value")
    assert [stack.services["web"].get(key) for stack in stacks] == [docker, compose]
    for stack, reason in zip(stacks, (AS_DOCKER, AS_COMPOSE), strict=True):
        (warning,) = stack.warnings
        assert warning.startswith(f"{len(files) - 1}.yml:3: services.web.{key}: `docker stack` ")
        assert warning.endswith(reason.format("the file"))


def test_version_decides_whether_ports_on_two_addresses_are_both_kept():
    stacks = both("ports: ['127.0.0.1:80:80']", "ports: ['127.0.0.2:80:80']")
    addresses = [[port["host_ip"] for port in stack.services["web"]["ports"]] for stack in stacks]
    assert addresses == [["127.0.0.2"], ["127.0.0.1", "127.0.0.2"]]


def test_version_decides_whether_a_later_env_file_beats_environment():
    write(a_env="MODE=file\n")
    stacks = both("environment: {MODE: own}", "env_file: a.env")
    assert [environment(stack) for stack in stacks] == [{"MODE": "file"}, {"MODE": "own"}]
    assert all("0.yml:3: services.web.environment.MODE: " in stack.warnings[0] for stack in stacks)


def test_version_decides_whether_definitions_and_documents_are_merged():
    def networks(reading: str, *texts: str) -> tuple[dict, int]:
        write(**{f"{number}_yml": VERSIONS[reading] + text for number, text in enumerate(texts)})
        stack = load([f"{number}.yml" for number, _ in enumerate(texts)], {})
        return stack.networks["n"], len(stack.warnings)

    one, two = "networks: {n: {internal: true}}\n", "networks: {n: {name: m}}\n"
    assert networks("docker", one, two) == ({"name": "m"}, 1)
    assert networks("docker", f"{one}---\n{two}") == ({"internal": True}, 1)
    assert networks("compose", one, two) == ({"internal": True, "name": "m"}, 1)
    assert networks("compose", f"{one}---\n{two}") == ({"internal": True, "name": "m"}, 2)


def test_version_decides_whether_a_dependency_may_be_undefined():
    stack = loaded("docker", "depends_on: [db]")
    assert stack.warnings[0].startswith("0.yml:3: services.web.depends_on.db: ignored as by `docker stack`")
    assert load(["-"], {}, compose_file(stack, escape=True)).services == stack.services
    with pytest.raises(InvalidArgument, match="undefined service 'db'"):
        loaded("compose", "depends_on: [db]")


@pytest.mark.parametrize(("version", "words"), [("3", 1), ("3.10", 1), ("'3.8'", 1), ("'2.4'", 2), ("'30'", 2)])
def test_only_version_3_asks_for_the_reading_of_docker(version, words):
    stack = load(["-"], {}, f"version: {version}\nservices: {{web: {{command: 'a #b'}}}}")
    assert len(stack.services["web"]["command"]) == words


@pytest.mark.parametrize("reading", VERSIONS)
@pytest.mark.parametrize(
    ("value", "in_task"),
    [("Alert: {{ .Title }}", "Alert: {{ .Title }}"), ("{{{a", "{{{a"), ("n{{.Task.Slot}}", "n2"), ('{{"{{"}}', "{{")],
)
def test_only_templates_of_the_cluster_are_expanded(reading, value, in_task):
    stack = loaded(reading, f"environment: {{A: {json.dumps(value)}}}")
    for each in (stack, load(["-"], {}, compose_file(stack, escape=True))):
        (variable,) = service_body(each, "shop", "web")["TaskTemplate"]["ContainerSpec"]["Env"]
        assert Template(variable, FUNCTIONS).render({"Task": {"Slot": "2"}}) == f"A={in_task}"


def test_template_with_a_typing_error_is_left_for_the_cluster_to_refuse():
    assert environment(loaded("compose", "environment: {A: '{{.Task.Slto}}'}")) == {"A": "{{.Task.Slto}}"}


@pytest.mark.parametrize("reading", VERSIONS)
def test_printed_stack_has_the_same_meaning_without_version(reading):
    write(a_env='A="$$b" # c\n')
    volumes = "[./a:/a, '~/b:/b', {type: bind, source: /c, target: /c, bind: {propagation: rslave}}]"
    stack = loaded(reading, f"env_file: a.env, command: 'a #b', volumes: {volumes}")
    again = load(["-"], {}, compose_file(stack, escape=True))
    assert (again.services, again.warnings) == (stack.services, [])
