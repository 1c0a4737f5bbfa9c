"""Every relative link leads to an existing file and heading, and some kinds of notes stand only in one place."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
PAGES = sorted([*ROOT.glob("*.md"), *(p for top in ("docs", "examples", "tests") for p in (ROOT / top).rglob("*.md"))])
DOCS = ROOT / "docs"
MANUAL = [page for page in PAGES if page.is_relative_to(DOCS) or page.is_relative_to(ROOT / "examples")]
MATURITY = DOCS / "maturity.md"
MARK = re.compile(r"\A# .+\n\n\*\[Experimental\]")


def prose(page: Path) -> str:
    """Return the page without its fenced code blocks."""
    return re.sub(r"^```.*?^```", "", page.read_text(), flags=re.MULTILINE | re.DOTALL)


def anchors(page: Path) -> set[str]:
    """Return the anchors that GitHub gives the page's headings."""
    headings = re.findall(r"^#+ (.+)", prose(page), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def broken_links(page: Path) -> list[str]:
    broken = []
    for link in re.findall(r"\]\((?!\w+:)([^)\s]+)\)", re.sub(r"`[^`\n]*`", "", prose(page))):
        path, _, anchor = link.partition("#")
        target = page.parent / path if path else page
        if not target.exists() or (anchor and anchor not in anchors(target)):
            broken.append(link)
    return broken


def test_all_links_resolve() -> None:
    assert ROOT / "docs/reference/installation.md" in PAGES
    assert [f"{page.relative_to(ROOT)}: {link}" for page in PAGES for link in broken_links(page)] == []


def test_missing_files_and_headings_are_found(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text("# The `a` b\n[1](#the-a-b) [2](page.md#c) [3](gone.md) [4](https://example.com) `[5](code)`\n")
    assert broken_links(page) == ["page.md#c", "gone.md"]


def lines_with(pattern: str, pages: dict[Path, str]) -> list[str]:
    found = ((page, line) for page, text in pages.items() for line in text.splitlines() if re.search(pattern, line))
    return [f"{page.relative_to(ROOT)}: {line}" for page, line in found]


def test_only_the_page_on_upgrades_names_versions_of_pyswarm() -> None:
    """The page on formats also has a table of the versions' formats."""
    headings = re.findall(r"^## (\d+\.\d+)\.\d+$", (ROOT / "CHANGELOG.md").read_text(), re.MULTILINE)
    current = re.findall(r'^version = "(\d+\.\d+)', (ROOT / "pyproject.toml").read_text(), re.MULTILINE)
    minor = "|".join(map(re.escape, headings + current))
    version = rf"(?<![\d.])({minor})\.\d(?!\.?\d)|([Vv]ersion|pyswarm) ({minor})\b"
    pages = {page: prose(page) for page in (ROOT / "README.md", *MANUAL)}
    upgrades = DOCS / "reference/upgrades.md"
    assert lines_with(version, {upgrades: pages.pop(upgrades)})
    del pages[DOCS / "internals/formats.md"]
    assert lines_with(version, pages) == []


def test_features_are_called_experimental_only_in_their_list_and_at_the_top_of_a_page() -> None:
    pages = {page: re.sub(f"{MARK.pattern}.*", "", prose(page)) for page in MANUAL if page != MATURITY}
    assert lines_with(r"(?i)\bexperimental\b", pages) == []


def test_each_page_that_is_marked_as_experimental_is_in_such_a_row_of_the_list() -> None:
    rows = re.findall(r"^\| experimental \|.*", MATURITY.read_text(), re.MULTILINE)
    listed = {DOCS / path for row in rows for path in re.findall(r"\]\(([^)#]+)", row)}
    assert {page for page in MANUAL if MARK.match(page.read_text())} - listed == set()
