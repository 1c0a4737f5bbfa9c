"""Each warning, and each look at whether there is a terminal, has been reviewed. CONTRIBUTING.md has the rules."""

import ast
import tomllib
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
REVIEWED = tomllib.loads(Path(__file__).with_name("reviewed_warnings.toml").read_text())
WARNING_CALLS = {"Hazard", "for_services", "warn", "warn_once", "warning", "print_warnings"}
SOURCES = [path for package in ("core", "manager", "pyswarm") for path in (ROOT / package).rglob("*.py")]


def called_name(node: ast.AST) -> str:
    """Return the name of the function or method that the node calls; empty for a log entry, and for other nodes."""
    if not isinstance(node, ast.Call) or ast.unparse(node.func).startswith("log."):
        return ""
    return getattr(node.func, "attr", getattr(node.func, "id", ""))


def is_warning(node: ast.AST) -> bool:
    has_prefix = isinstance(node, ast.Constant) and str(node.value).startswith("WARNING")
    return has_prefix or called_name(node) in WARNING_CALLS


def is_terminal_check(node: ast.AST) -> bool:
    return called_name(node) == "isatty"


def count_lines(matches: Callable[[ast.AST], bool], words: tuple[str, ...]) -> Counter[str]:
    """Count the lines with such a node in each module. Only modules that contain one of the `words` are parsed."""
    found = Counter[str]()
    for path in SOURCES:
        text = path.read_text()
        nodes = ast.walk(ast.parse(text)) if any(word in text for word in words) else ()
        found[str(path.relative_to(ROOT))] = len({node.lineno for node in nodes if matches(node)})
    return +found


def reviewed_counts(section: str) -> dict[str, int]:
    return {module: count for group in REVIEWED[section].values() for module, (count, _) in group.items()}


@pytest.mark.slow
def test_no_known_harm_is_only_printed() -> None:
    found = count_lines(is_warning, ("warn", "WARNING", "Hazard"))
    assert found == reviewed_counts("warnings"), (
        "prevent or refuse a harm; else give a reason in reviewed_warnings.toml"
    )


def test_terminal_changes_no_decision() -> None:
    found = count_lines(is_terminal_check, ("isatty",))
    assert found == reviewed_counts("terminal"), "decide as in a script; else give a reason in reviewed_warnings.toml"
