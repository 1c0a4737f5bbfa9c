"""The benchmarks can be imported, and the performance page is written from their results."""

import importlib
import pkgutil
import re
import shutil

import pytest

import benchmarks
from benchmarks.__main__ import PROJECT, RUNS, TEMPLATE
from benchmarks.page import FigureError, render, rounded, runs_in_section, with_headlines, with_section
from benchmarks.raft import has_peer


@pytest.mark.parametrize("module", [module.name for module in pkgutil.iter_modules(benchmarks.__path__)])
def test_benchmark_can_be_imported(module: str) -> None:
    importlib.import_module(f"benchmarks.{module}")


def test_missing_etcd_is_reported(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setattr(shutil, "which", lambda command: None)
    assert not has_peer("etcd")
    assert "etcd-server" in capsys.readouterr().err
    monkeypatch.setattr(shutil, "which", lambda command: f"/usr/bin/{command}")
    assert has_peer("etcd")
    assert not has_peer("none")


def report(results, at="2027-01-05T10:00:00+00:00", kernel="6.1"):
    return {"at": at, "machine": {"kernel": kernel}, "results": results}


def test_page_has_the_figures_and_the_date_of_the_results() -> None:
    reports = {"raft": report({"one client": {"ms": 2.345}}), "relay": report({"per_s": 7398})}
    page = render("{date}, Linux {kernel}: {raft.one client.ms} ms, {relay.per_s}/s", reports)
    assert page == "2027-01-05, Linux 6.1: 2.3 ms, 7,400/s"


@pytest.mark.parametrize(
    ("value", "shown"), [(0, "0"), (3, "3"), (3.0, "3.0"), (0.0142, "0.014"), (17.3, "17"), (99.7, "100"), (283, "283")]
)
def test_figures_are_rounded(value, shown) -> None:
    assert rounded(value) == shown


def test_failed_measurement_gives_no_page() -> None:
    with pytest.raises(FigureError, match=r"raft\.ms was not measured: delete \.benchmarks/raft\.json"):
        render("{raft.ms}", {"raft": report({"failed": "no leader"})})


@pytest.mark.parametrize("other", [{"at": "2027-01-06T10:00:00+00:00"}, {"kernel": "6.8"}])
def test_results_of_another_day_or_machine_give_no_page(other) -> None:
    with pytest.raises(FigureError, match="different days or machines"):
        render("{raft.ms}", {"raft": report({"ms": 1}), "relay": report({}, **other)})


@pytest.mark.parametrize("earlier", ["", "## Raft\n2026-01-01: 9 ms\n"])
def test_one_section_is_renewed_or_added_and_the_others_stay(earlier: str) -> None:
    template = "# Speed\n{date}\n## Raft\n{date}: {raft.ms} ms\n## Relay\n{relay.per_s}/s\n"
    page = f"# Speed\n2026-01-01\n{earlier}## Relay\n7/s\n"
    assert runs_in_section(template, "Raft") == {"raft"}
    renewed = with_section(page, template, "Raft", {"raft": report({"ms": 2})})
    assert renewed == "# Speed\n2026-01-01\n## Raft\n2027-01-05: 2 ms\n## Relay\n7/s\n"


@pytest.mark.parametrize(("heading", "error"), [("Relay", "the page's date"), ("Raft", "no section")])
def test_section_that_is_unknown_or_has_no_date_is_not_renewed_alone(heading: str, error: str) -> None:
    with pytest.raises(FigureError, match=error):
        runs_in_section("# Speed\n{date}\n## Relay\n{relay.per_s}/s\n", heading)


def test_each_run_has_figures_in_the_template() -> None:
    assert set(re.findall(r"\{(\w+)\.", TEMPLATE.read_text())) == set(RUNS)


def test_page_differs_from_its_template_only_in_figures() -> None:
    lines = (PROJECT / "docs/performance.md").read_text().splitlines()
    for line, wanted in zip(lines, TEMPLATE.read_text().splitlines(), strict=True):
        assert re.fullmatch(r"\S+".join(map(re.escape, re.split(r"\{[^{}]+\}", wanted))), line)


def test_readme_has_the_figures_of_the_page() -> None:
    readme = (PROJECT / "README.md").read_text()
    assert with_headlines(readme, (PROJECT / "docs/performance.md").read_text()) == readme
