"""docs/internals/swarm-behaviour.md describes Docker Swarm in numbered statements.

Each statement's id is in the name of a test, or the page explains why the statement has no test.
"""

import ast
import re
from pathlib import Path

import pytest

TESTS = Path(__file__).resolve().parents[1]
PAGE = TESTS.parent / "docs/internals/swarm-behaviour.md"

STATEMENTS = {
    "SCH": 26,
    "CON": 6,
    "REP": 7,
    "RST": 10,
    "UPD": 12,
    "ORD": 7,
    "GLB": 5,
    "JOB": 5,
    "RPR": 5,
    "ENF": 3,
    "DSP": 11,
    "AGT": 9,
    "CA": 10,
    "RFT": 10,
    "ROL": 2,
    "API": 5,
    "LOG": 2,
    "WAT": 1,
    "INT": 3,
}
"""The number of statements of each kind. The first statement of each kind has the number 01."""

IDS = [f"{kind}_{number:02}" for kind, count in STATEMENTS.items() for number in range(1, count + 1)]


def names_in(source: str) -> set[str]:
    functions = (
        node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
    )
    return {function.name for function in functions if function.name.startswith("test_")}


def ids_in(names: set[str]) -> set[str]:
    return {case for name in names for case in re.findall(r"(?<=_)[A-Z]{2,3}_\d\d(?=_)", name)}


def listed_ids(text: str) -> set[str]:
    """Return the ids of the list's items that have a text."""
    return {case.replace("-", "_") for case in re.findall(r"^- \*\*([A-Z]{2,3}-\d\d)\*\* \S", text, re.MULTILINE)}


@pytest.fixture(scope="module")
def tested() -> set[str]:
    return {case for path in TESTS.rglob("test_*.py") for case in ids_in(names_in(path.read_text()))}


@pytest.fixture(scope="module")
def untested() -> set[str]:
    return listed_ids(PAGE.read_text().partition("## Without a test")[2])


def test_each_statement_has_either_a_test_or_a_reason(tested: set[str], untested: set[str]) -> None:
    assert set(IDS) - tested - untested == set()
    assert tested & untested == set()


def test_page_has_the_text_of_each_statement() -> None:
    assert listed_ids(PAGE.read_text().partition("## Without a test")[0]) == set(IDS)


def test_each_id_in_a_test_name_belongs_to_a_statement(tested: set[str]) -> None:
    assert tested <= set(IDS)


def test_ids_are_found_only_in_names_of_tests() -> None:
    source = (
        "def test_SCH_04_spreads(): ...\nasync def test_of_CA_01_and_CA_02_too(): ...\ndef SCH_05_no(): ...\n# SCH_01_"
    )
    assert ids_in(names_in(source)) == {"SCH_04", "CA_01", "CA_02"}


def test_items_without_a_text_are_ignored() -> None:
    page = "CA-06\n- **CA-07** not offered\n- **CA-08** \n- **JOB-01** `--flag`"
    assert listed_ids(page) == {"CA_07", "JOB_01"}
