"""Finding a project's files, folder and variables."""

from pathlib import Path

import pytest

from core.errors import InvalidArgument
from pyswarm.client.compose.load import load
from tests.support.compose_files import write


@pytest.fixture(autouse=True)
def _in_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def web(keys: str) -> str:
    return f"services: {{web: {{{keys}}}}}"


def test_standard_files_are_found_in_a_folder_above(tmp_path, monkeypatch):
    write(compose_yml=web("image: $A"), compose_override_yaml=web("user: u"), _env="A=a\n", src__a="")
    monkeypatch.chdir("src")
    stack = load([], {})
    assert (stack.services["web"], stack.folder) == ({"image": "a", "user": "u"}, tmp_path)
    assert stack.warnings == ["using ../compose.yml and ../compose.override.yaml"]


def test_override_file_is_not_added_to_files_that_are_named():
    write(compose_yml=web("image: a"), compose_override_yml=web("user: u"))
    assert load(["compose.yml"], {}).services["web"] == {"image": "a"}


def test_first_standard_name_is_preferred():
    write(**{"compose_yaml": web("image: a"), "docker-compose_yml": web("image: b")})
    stack = load([], {})
    assert (stack.services["web"]["image"], stack.warnings) == ("a", ["using compose.yaml, not docker-compose.yml"])


def test_folder_without_files_is_refused():
    with pytest.raises(InvalidArgument, match=r"specify a Compose file \(with --compose-file\)"):
        load([], {})
    with pytest.raises(InvalidArgument, match="the project directory nosuch is not a folder"):
        load([], {}, directory="nosuch")


def test_dot_env_names_files_and_profiles():
    write(
        _env="COMPOSE_FILE=lib/a.yml:b.yml\nCOMPOSE_PROFILES=x, debug\nA=1\n",
        lib___env="A=2\nB=${A}2\n",
        lib__a_yml=web("image: $A-$B, profiles: [debug]"),
        b_yml=web("user: u"),
    )
    assert load([], {}).services == {"web": {"image": "1-12", "user": "u"}}
    assert load([], {}, profiles=["other"]).services == {}


def test_env_files_replace_dot_env():
    write(a_yml=web("image: '${A-none}${B-}'"), _env="A=default\n", one_env="A=1\nB=1\n", two_env="B=${A}2\n")
    assert load(["a.yml"], {}, env_files=["one.env", "two.env"]).services["web"]["image"] == "112"
    assert load(["a.yml"], {"COMPOSE_ENV_FILES": "one.env"}).services["web"]["image"] == "11"
    assert load(["a.yml"], {"COMPOSE_DISABLE_ENV_FILE": "1"}).services["web"]["image"] == "none"


@pytest.mark.parametrize("line", ["if true; then", "B='s3cret", "B=s3cret${"])
@pytest.mark.parametrize("file", ["a.yml", "including/a.yml"])
def test_malformed_line_of_dot_env_is_refused(file: str, line: str):
    write(a_yml=web("image: $A"), including__a_yml="include: [../a.yml]", _env=f"A=a\n{line}\n")
    with pytest.raises(InvalidArgument, match=r"\.env:2: ") as refusal:
        load([file], {})
    assert "s3cret" not in refusal.value.message


def test_project_directory_has_the_dot_env_and_the_relative_paths(tmp_path):
    write(lib__a_yml=web("build: $A"), app___env="A=src\n")
    assert load(["lib/a.yml"], {}, directory="app").services["web"]["build"]["context"] == f"{tmp_path}/app/src"


def test_link_is_followed_only_if_it_is_named(tmp_path):
    write(lib__a_yml=web("image: a"))
    Path("compose.yaml").symlink_to("lib/a.yml")
    named, found = load(["compose.yaml"], {}), load([], {})
    assert (named.folder, found.folder) == (tmp_path / "lib", tmp_path)
    assert "use --project-directory" in named.warnings[0]


def test_project_name_comes_from_the_variable_the_stack_the_file_or_the_folder():
    def name(path: str, variables: dict[str, str], stack: str = "") -> str:
        return load([path], variables, name=stack).services["web"]["image"]

    write(**{"My App__a_yml": web("image: $COMPOSE_PROJECT_NAME")})
    write(b_yml=f"name: ${{NONE:-file}}\n{web('image: $COMPOSE_PROJECT_NAME')}")
    assert name("My App/a.yml", {}) == "myapp"
    assert name("b.yml", {}) == "file"
    assert name("b.yml", {}, "stack") == "stack"
    assert name("b.yml", {"COMPOSE_PROJECT_NAME": "variable"}, "stack") == "variable"
