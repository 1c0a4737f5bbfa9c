"""Stored variables cannot choose a file outside the project, and their export reads back unchanged."""

from itertools import product
from pathlib import Path

import pytest
import yaml

from core.errors import InvalidArgument
from pyswarm.client.compose.dotenv import assignments, line_for
from pyswarm.client.compose.load import load

OF_SERVICES = (
    "env_file: $P/vars",
    "env_file: [{required: false, path: $P/vars}]",
    "label_file: $P/vars",
    "volumes: ['./$P:/data']",
    "volumes: [{type: bind, target: /data, source: ./$P}]",
    "extends: {service: base, file: $P/base.yaml}",
    "build: $P",
    "build: {target: a, context: $P}",
    "build: {context: ., dockerfile: $P/vars}",
    "build: {additional_contexts: {a: $P}}",
    "build: {additional_contexts: ['a=oci-layout://./$P']}",
    "build: {ssh: ['key=$P/vars']}",
    "build: {cache_from: ['type=local,src=$P']}",
)
USES = (
    *(f"services: {{web: {{image: web, {keys}}}}}" for keys in OF_SERVICES),
    "secrets: {key: {name: key, file: $P/vars}}",
    "configs: {key: {file: $P/vars}}",
    "include: [$P/base.yaml]",
    "include: [{path: [inside/base.yaml, $P/base.yaml]}]",
    "include: [{path: inside/base.yaml, env_file: $P/vars}]",
    "include: [{path: inside/base.yaml, project_directory: $P}]",
    "include: [{path: indirect.yaml, env_file: indirect.env}]",
)


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    root = tmp_path / "shop"
    for folder in (root / "inside", tmp_path / "outside"):
        folder.mkdir(parents=True)
        (folder / "vars").write_text("A=1")
        (folder / "base.yaml").write_text("services: {base: {image: base}}")
    (root / "link").symlink_to("../outside")
    (root / "indirect.env").write_text("Q=$P")
    (root / "indirect.yaml").write_text("secrets: {key: {file: $Q/vars}}")
    monkeypatch.chdir(root)
    return root


def write(text: str, name: str = "compose.yaml") -> None:
    Path(name).write_text(yaml.safe_dump(yaml.safe_load(text), sort_keys=False))


@pytest.mark.parametrize("text", USES)
@pytest.mark.parametrize("name", ["compose.yaml", "compose.override.yaml"])
def test_only_the_user_chooses_paths_outside_the_project(text: str, name: str) -> None:
    for file in ("compose.yaml", "compose.override.yaml"):
        write("services: {web: {build: {network: host}, volumes: [/other], label_file: []}}", file)
    write(text, name)
    load([], {}, stored={"P": "inside"})
    load([], {"P": "../outside", "Q": "../outside"}, stored={"P": "inside"})
    for path in ("../outside", "link"):
        with pytest.raises(InvalidArgument, match="cannot choose a file outside the project"):
            load([], {}, stored={"P": path})


def test_written_paths_and_paths_on_the_nodes_may_be_anywhere() -> None:
    write("services: {web: {image: web, env_file: ../outside/vars, volumes: ['$DATA:/data', '~/a:/a']}}")
    web = load([], {}, stored={"DATA": "/srv/data", "HOME": "/other"}).services["web"]
    assert web["environment"] == {"A": "1"}
    assert [volume["source"] for volume in web["volumes"]] == ["/srv/data", str(Path.home() / "a")]


def test_stored_list_of_compose_files_stays_in_the_project(project: Path) -> None:
    assert list(load([], {}, stored={"COMPOSE_FILE": "inside/base.yaml"}).services) == ["base"]
    for folder in ("../outside", "link", project.parent / "outside"):
        with pytest.raises(InvalidArgument, match="COMPOSE_FILE cannot choose"):
            load([], {}, stored={"COMPOSE_FILE": f"inside/base.yaml:{folder}/base.yaml"})


@pytest.mark.parametrize("include", ["part.yaml", "{path: part.yaml, env_file: .env}"])
def test_local_variables_do_not_return_through_included_files(include: str) -> None:
    Path(".env").write_text("A=laptop")
    write(f"include: [{include}]")
    write("services: {web: {image: 'web:${A:-none}', volumes: ['./.env:/app/.env:ro']}}", "part.yaml")
    stack = load([], {}, stored={"COMPOSE_ENV_FILES": "../outside/vars"})
    assert stack.services["web"]["image"] == "web:none"
    assert "this is your own file .env" in stack.warnings[-1]


def test_each_exported_value_reads_back() -> None:
    for characters in product("an0 #'\"\\${\n\r\x1b\x85ä", repeat=3):
        value = "".join(characters)
        (found,) = assignments(line_for("A", value), "file", {}, {})
        assert found.value == value
