"""No file imports a test file. Helpers live in tests/support, or beside the tests of the only folder that uses them."""

import ast
import re
from pathlib import Path

import pytest

TESTS = Path(__file__).parents[1]
SUSPECT = re.compile(r"(from|import) .*\btest_|^ +test_\w+,$", re.MULTILINE)
"""Selects the files to parse, because parsing all would take seconds."""


def imported_test_files(source: str) -> list[str]:
    """Return the imported names that are test files of this project, or that are defined in one."""
    names = []
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            names += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            module = "tests" * bool(node.level) + "." * node.level + (node.module or "")
            names += [f"{module}.{alias.name}" for alias in node.names]
    return [name for name in names if name.startswith("tests.") and ".test_" in name]


@pytest.mark.parametrize(
    "line",
    ["from tests.a.test_b import c", "from tests.a import test_b", "import tests.a.test_b", "from .test_b import c"],
)
def test_each_form_of_import_is_found(line: str) -> None:
    assert SUSPECT.search(line)
    assert imported_test_files(line)


def test_no_file_imports_a_test_file() -> None:
    sources = {path: path.read_text() for path in TESTS.rglob("*.py")}
    suspects = {path: source for path, source in sources.items() if SUSPECT.search(source)}
    found = {path: imported_test_files(source) for path, source in suspects.items()}
    assert {path: names for path, names in found.items() if names} == {}
