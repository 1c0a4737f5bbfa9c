"""The benchmarks can be imported, and the performance page is written from their results."""

import importlib
import json
import pkgutil
import re
import shutil

import pytest

import benchmarks
from benchmarks import __main__ as command
from benchmarks.__main__ import PAGE, PROJECT, RUNS, TEMPLATE, read_records
from benchmarks.page import FigureError, placeholders, record_of, render, rounded, with_headlines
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


def page_of(template: str, **reports) -> str:
    return render(template, {name: record_of(template, name, found) for name, found in reports.items()})


def test_page_has_the_figures_and_the_date_of_the_results() -> None:
    template = "{dates}, Linux {kernel}: {raft.one client.ms} ms, {relay.per_s}/s"
    page = page_of(template, raft=report({"one client": {"ms": 2.345}}), relay=report({"per_s": 7398}))
    assert page == "2027-01-05, Linux 6.1: 2.3 ms, 7,400/s"


@pytest.mark.parametrize(
    ("value", "shown"), [(0, "0"), (3, "3"), (3.0, "3.0"), (0.0142, "0.014"), (17.3, "17"), (99.7, "100"), (283, "283")]
)
def test_figures_are_rounded(value, shown) -> None:
    assert rounded(value) == shown


def test_failed_measurement_gives_no_figures() -> None:
    with pytest.raises(FigureError, match=r"raft\.ms was not measured"):
        record_of("| {raft.ms} |", "raft", report({"failed": "no leader"}))


def test_page_names_the_days_and_machines_of_all_runs() -> None:
    later = report({}, at="2027-02-06T10:00:00+00:00", kernel="6.8")
    page = page_of("{dates}, Linux {kernel}", raft=later, relay=report({}), logs=later)
    assert page == "2027-01-05 to 2027-02-06, Linux 6.1 or 6.8"


def test_row_waits_for_its_figures_but_a_sentence_does_not() -> None:
    assert page_of("| {raft.ms} |\n| {raft.ms} | {relay.per_s} |\n", raft=report({"ms": 1})) == "| 1 |\n"
    with pytest.raises(FigureError, match=r"relay\.per_s was not measured"):
        page_of("It has {relay.per_s}.", raft=report({}))


def test_renewal_changes_only_the_figures_of_the_runs_that_succeed(tmp_path, monkeypatch: pytest.MonkeyPatch) -> None:
    template = "<!-- figures: begin -->{raft.ms} {relay.ms} {logs.ms}<!-- figures: end -->"
    records = {name: record_of(template, name, report({"ms": 9})) for name in ("raft", "relay", "logs")}
    files = {"TEMPLATE": template, "FIGURES": json.dumps(records), "PAGE": ""}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
        monkeypatch.setattr(command, name, tmp_path / name)
    monkeypatch.setattr(command, "PROJECT", tmp_path)
    monkeypatch.setattr(command, "RESULTS", tmp_path / "results")
    (tmp_path / "README.md").write_text(template)
    (tmp_path / "benchmarks").mkdir()
    (tmp_path / "benchmarks/__init__.py").touch()
    (tmp_path / "benchmarks/raft.py").write_text(f"print({json.dumps(report({'ms': 2}))!r})")
    (tmp_path / "benchmarks/logs.py").write_text("raise SystemExit(1)")

    assert command.renew(["logs", "raft"]) == ["logs"]
    for page in ("PAGE", "README.md"):
        assert (tmp_path / page).read_text() == "<!-- figures: begin -->2 9 9<!-- figures: end -->"


def test_each_run_has_figures_in_the_template() -> None:
    assert set(re.findall(r"\{(\w+)\.", TEMPLATE.read_text())) == set(RUNS)


def test_page_is_its_template_with_the_stored_figures() -> None:
    assert PAGE.read_text() == render(TEMPLATE.read_text(), read_records()), "run `python -m benchmarks --write`"


def test_each_stored_figure_is_in_the_template() -> None:
    for name, record in read_records().items():
        assert set(record["figures"]) <= set(placeholders(TEMPLATE.read_text(), name))


def test_readme_has_the_figures_of_the_page() -> None:
    readme = (PROJECT / "README.md").read_text()
    assert with_headlines(readme, PAGE.read_text()) == readme
