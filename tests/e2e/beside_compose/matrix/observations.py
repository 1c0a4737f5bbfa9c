"""Runs the matrix through all events, and turns the probes' reports into facts in the manual's words."""

from collections import Counter
from itertools import accumulate
from pathlib import Path

import yaml

from tests.e2e.beside_compose.engine import TIMEOUT, Engine
from tests.e2e.beside_compose.events import Event, cause
from tests.e2e.beside_compose.matrix.journal import Report, run_journal
from tests.e2e.beside_compose.matrix.probe_images import load_probe_images
from tests.e2e.beside_compose.sides import Side, let_node_report
from tests.support.waiting import wait_for

Facts = dict[str, str]
Observations = dict[str, dict[str, Facts]]
"""By event and service. The facts of the event's command are under `COMMAND`."""

COMMAND = "command"
SERVICES = tuple(yaml.safe_load(Path(__file__).with_name("compose.yaml").read_text())["services"])
_AWAITED = {"migration": "named", "web": "migration"}
_ORDERED_EVENTS = (Event.FIRST_START, Event.NEW_VARIABLE, Event.NEW_IMAGE)
"""In the other events, Compose starts containers in no fixed order."""
_EVENTS_WITH_NEW_VOLUMES = (Event.FIRST_START, Event.NEW_IMAGE)


def observe(side: Side) -> Observations:
    load_probe_images(side.host)
    side.use("matrix/compose.yaml")
    with run_journal() as journal:
        side.variables["JOURNAL"] = journal.url
        return {event.value: _observe_event(event, side, journal.reports) for event in Event}


def _observe_event(event: Event, side: Side, journal: list[Report]) -> dict[str, Facts]:
    begin = len(journal)
    last_starts = {report["service"]: report for report in journal if report["kind"] == "start"}
    before = Counter(side.engine.running().values())
    if event is Event.CRASH:
        before.clear()  # a killed probe does not report its end

    succeeded = cause(event, side)
    wait_for("all probes are ready", lambda: _are_ready(side.engine), TIMEOUT)
    if event in _EVENTS_WITH_NEW_VOLUMES:
        let_node_report()

    after = Counter(side.engine.running().values())
    reports = journal[begin:]
    facts = {COMMAND: {"result": "succeeds" if succeeded else "fails"}}
    for service in SERVICES:
        own = [report for report in reports if report["service"] == service]
        starts = [report for report in own if report["kind"] == "start"]
        facts[service] = {"program": _fate(len(starts), after[service])}
        if starts:
            facts[service] |= _handover(own, before[service])
            facts[service] |= _surroundings(starts[-1], last_starts.get(service, {}))
        if event in _ORDERED_EVENTS and service in _AWAITED:
            facts[service] |= _order(service, reports)
    return facts


def _are_ready(engine: Engine) -> bool:
    return all(engine.has_file(container, "/dev/shm/ready") for container in engine.running())


def _fate(starts: int, running: int) -> str:
    usual = {(0, 0): "does not run", (0, 1): "keeps running", (1, 0): "runs once", (1, 1): "starts"}
    return usual.get((starts, running), f"starts {starts} times, and {running} run")


def _handover(reports: list[Report], running_before: int) -> Facts:
    """Return how the runs of one service have followed each other."""
    steps = ({"start": 1, "ready": 0, "stop": -1}[report["kind"]] for report in reports)
    facts = {"copies at once": str(max(accumulate(steps, initial=running_before)))}
    if running_before:
        facts["stop signal"] = next((report["signal"] for report in reports if "signal" in report), "none")
    return facts


def _surroundings(start: Report, previous: Report) -> Facts:
    """Return what a run has found at its start, compared with the previous run of its service."""
    facts = {key: start[key] for key in ("user", "version", "setting")}
    for key, topic in (("host", "host name"), ("image_files", "files from the image")):
        if key in previous:
            facts[topic] = "kept" if start.get(key) == previous[key] else "new"
    if "owner" in start:
        owners = {start["user"]: "the user", "0": "root"}
        facts["owner"] = owners.get(start["owner"], start["owner"])
        facts["access"] = "read-only" if "denied" in start else "writable"
    if "owner" in previous and "denied" not in previous:
        facts["written files"] = "kept" if start.get("writer") == previous["run"] else "gone"
    return facts


def _order(service: str, reports: list[Report]) -> Facts:
    """Return when the service has stopped and started, relative to the one that it awaits."""
    facts = {}
    moment = "before it"
    for report in reports:
        if (report["service"], report["kind"]) == (_AWAITED[service], "ready"):
            moment = "after it"
        elif report["service"] == service and report["kind"] == "start":
            facts.setdefault("start", moment)
        elif report["service"] == service and "signal" in report:
            facts.setdefault("stop of the old version", moment)
    return facts
