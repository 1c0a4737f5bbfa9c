"""Existing compose files mean the same for both programs.

The files are those of this repository, and all below the folder in the variable PYSWARM_COMPOSE_FILES. YAML in the
tests of Go programs, such as compose-go, counts too.
"""

import os
import re
import shutil
from pathlib import Path

import pytest

from tests.compose.comparison import compare, record, without_version

pytestmark = pytest.mark.nightly

ROOT = Path(__file__).parents[2]
FURTHER = [Path(path) for path in [os.environ.get("PYSWARM_COMPOSE_FILES")] if path]
PROJECTS = [
    ROOT / "examples",
    ROOT / "tests/api/stacks/files",
    *(item for path in FURTHER for item in sorted(path.glob("*/"))),
]
COMPOSE = re.compile(r"^(services|include):", re.MULTILINE)
REMOTE = re.compile(
    r"^ *(- |(- )?(path|file|context|build): *)[\"']?((https?|git|ssh|oci)://|git@|github\.com/)|://\S*\.git\b",
    re.MULTILINE,
)
"""Compose might download these."""
KNOWN = {
    r"Compose '\d{4}-\d\d-\d\d \d\d:": "Compose rewrites a date without quotes",
    r"volumes: .*Compose .*'(source|target)': '[a-zA-Z]:": "Compose reads a letter and a colon as a Windows path",
    r"\.extends: pyswarm '\(absent\)'": "Compose keeps the key `extends` if the other service is empty",
    r"networks\.(x-|#extensions)": "Compose loses a network whose name begins with `x-`",
    r"(depends_on\.|links: .*')\w+=": "a link with `=` names no service",
    r"pyswarm refuses: .*has more than 1000000 values": "above pyswarm's limit",
    r"pyswarm refuses.*(undefined service|cannot wait for each other)": "Compose's checks were off",
}


def text_of(path: Path) -> str:
    return path.read_text(errors="replace") if path.is_file() else ""


def is_usable(text: str) -> bool:
    return bool(COMPOSE.search(text)) and not REMOTE.search(text)


def files() -> list[tuple[Path, Path]]:
    found = [(project, path) for project in PROJECTS for path in sorted(project.rglob("*.y*ml"))]
    return [(project, path.relative_to(project)) for project, path in found if is_usable(text_of(path))]


def go_texts() -> dict[str, tuple[Path, Path, str, str]]:
    """Return each compose file in a Go test, with the previous one in its function, on top of which it may belong."""
    found = {}
    for project in PROJECTS:
        for path in sorted(project.rglob("*_test.go")):
            for function in re.split(r"^func ", text_of(path), flags=re.MULTILINE):
                texts = [text for text in function.split("`")[1::2] if is_usable(text)]
                for number, (previous, text) in enumerate(zip(["", *texts], texts, strict=False)):
                    name = f"{path.relative_to(project)}:{function.partition('(')[0][:60]}:{number}"
                    found[name] = (project, path.parent.relative_to(project), previous, text)
    return found


@pytest.fixture(scope="module")
def copy_of(tmp_path_factory):
    """Return a function that copies a project once. In the copy, no file has `version: "3"` or a remote part."""
    root = tmp_path_factory.mktemp("projects")

    def copy(project: Path) -> Path:
        target = root / project.name
        if not target.exists():
            shutil.copytree(project, target, ignore=shutil.ignore_patterns(".git"), ignore_dangling_symlinks=True)
            for path in target.rglob("*.y*ml"):
                if is_usable(text := text_of(path)):
                    path.write_text(without_version(text))
                elif REMOTE.search(text):
                    path.unlink()
            for example in (*target.rglob("env.example"), *target.rglob("example.env")):
                if not example.with_name(".env").exists():
                    shutil.copy(example, example.with_name(".env"))
        return target

    return copy


@pytest.mark.parametrize(("project", "path"), files(), ids=lambda path: path.name if path.is_absolute() else str(path))
def test_file_alone_or_on_top_of_the_main_file(copy_of, project, path):
    folder = copy_of(project) / path.parent
    found = compare(folder, [path.name], profiles=["*"])
    mains = [main.name for main in sorted(folder.glob("*compose.y*ml")) if main.name != path.name]
    if found is None and mains and is_usable(text_of(folder / mains[0])):
        found = compare(folder, [mains[0], path.name], profiles=["*"])
    record("files", found, KNOWN)


GO_TEXTS = go_texts()


@pytest.mark.parametrize("name", GO_TEXTS)
def test_text_in_a_go_test(copy_of, name):
    project, parent, previous, text = GO_TEXTS[name]
    folder = copy_of(project) / parent
    (folder / "text.yml").write_text(without_version(text))
    record("texts in Go tests", compare(folder, ["text.yml"], check=False), KNOWN)
    if previous:
        (folder / "previous.yml").write_text(without_version(previous))
        record("texts in Go tests", compare(folder, ["previous.yml", "text.yml"], check=False), KNOWN)


test_text_in_a_go_test.__test__ = bool(GO_TEXTS)  # without further files it has no cases, which is not a skip
