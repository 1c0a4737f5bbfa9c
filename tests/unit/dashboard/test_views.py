"""What the pages show. The tests in tests/dashboard use the same pages in a browser."""

import copy

import pytest

from pyswarm.client.texts.services import task_name
from pyswarm.common.http import as_json
from pyswarm.dashboard.usage import Usage
from pyswarm.dashboard.views.pages import read_page, usage_query, view_of
from pyswarm.dashboard.views.parts import Context
from pyswarm.dashboard.views.reasons import marked_up
from tests.support.data.dashboard_data import JUST_NOW, NOW, cluster, finding, node, service, task, with_findings
from tests.support.data.statuses import managers_status
from tests.unit.dashboard.views import Json, rows, texts, view

WEB = service("web", 2, Endpoint={"Ports": [{"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080}]})


def failed(service_name: str, slot: int, at: str = JUST_NOW) -> Json:
    status = {"State": "failed", "Timestamp": at, "Err": "task: non-zero exit (1)"}
    return task(service_name, slot, "failed", Status=status, DesiredState="shutdown")


def test_home_shows_services_with_missing_tasks_first():
    found = cluster([WEB, service("zoo", 3)], [node("w1")], [task("web", 1), task("web", 2), task("zoo", 1)])
    shown = rows(view(found, "/"), "Services")
    assert list(shown) == ["zoo", "web"]
    assert shown["zoo"]["Running"] == {"text": "1/3", "tone": "busy"}
    assert shown["web"] == {
        "Service": {"text": "web", "to": "/service/web"},
        "Running": {"text": "2/2", "tone": "good"},
        "Image": "registry.example.com/shop/backend:1.4.2",
        "Ports": {"items": [{"text": "8080 → 80"}]},
    }


def test_findings_are_grouped_by_their_objects_and_commands_can_be_copied():
    remedy = {"Remedy": "undo it: pyswarm service rollback web", "Command": "pyswarm service rollback web"}
    found = with_findings(
        cluster([WEB], [node("w1")], []),
        "/",
        finding("node", "w1", "slow", "warning"),
        finding("service", "web", "a name is ambiguous", "warning"),
        finding("route", "shop.test/", "wrong port", Services=["web"], Details=["| boom"], **remedy),
    )
    of_node, of_service = view(found, "/")["parts"][0]["items"]
    assert of_node["title"] == {"text": "w1", "to": "/node/id-w1", "tone": "busy"}
    assert (of_service["text"], of_service["tone"], of_service["details"]) == ("wrong port", "bad", "| boom")
    assert of_service["reasons"] == [
        {"text": "undo it", "command": "pyswarm service rollback web"},
        {"text": "a name is ambiguous"},
    ]


@pytest.mark.parametrize(
    ("code", "command", "to"),
    [
        ("failures", "pyswarm service logs web", "/service/web/logs"),
        ("members", f"pyswarm service logs {task('web', 1)['ID']}", f"/task/{task('web', 1)['ID']}/logs"),
        ("rolled-back", "pyswarm service history web", "/service/web/history"),
        ("update", "pyswarm stack releases shop", "/stack/shop/releases"),
        ("no-servers", "pyswarm service ps web", "/service/web"),
        ("not-ready", "", "/service/web/logs"),
        ("placement", "", "/service/web/placement"),
    ],
)
def test_finding_links_to_the_tab_with_the_answer_instead_of_a_command(code: str, command: str, to: str):
    problem = finding("service", "web", "broken", Code=code, Remedy=f"look: {command}", Command=command)
    found = with_findings(cluster([WEB], [node("w1")], [task("web", 1)]), "/", problem)
    (item,) = view(found, "/")["parts"][0]["items"]
    assert [line["link"]["to"] for line in (item, *item["reasons"]) if "link" in line] == [to]
    assert "pyswarm" not in texts(item)


def test_risks_are_folded_and_grouped_by_remedy_without_reassurances():
    backups = {"Remedy": "add a target: pyswarm volume target create", "Command": "pyswarm volume target create"}
    found = cluster([WEB], [], [])
    found.responses["/pyswarm/risks"] = [
        finding("cluster", "", "no backup", "warning", **backups),
        finding("cluster", "", "only 2 nodes were examined", "note"),
        finding("node", "w1", "the quorum holds", "note"),
        finding("node", "w1", "web pauses", "note", Services=["web"]),
        *(finding("node", name, "data is lost", "warning", **backups) for name in ("w1", "w2")),
    ]
    services, fold = view(found, "/")["parts"]
    assert (services["title"], fold["summary"]) == ("Services", {"text": "3 risks, 2 to act on", "tone": "busy"})
    risks, note = fold["parts"]
    assert [([risk["text"] for risk in item["risks"]], item.get("remedy")) for item in risks["items"]] == [
        (["if w1 or w2 fails: data is lost", "no backup"], {"text": "add a target", "command": backups["Command"]}),
        (["if w1 fails: web pauses"], None),
    ]
    assert "quorum" not in texts(fold)
    assert note["text"] == "Note: only 2 nodes were examined."


@pytest.mark.parametrize(
    "command", ["pyswarm volume restore --node-is-off data", "pyswarm recover --ssh root@HOST URL"]
)
def test_risk_offers_no_restore_while_its_node_is_up(command: str):
    remedy = {"Remedy": f"if the node does not come back: {command}", "Command": command, "ReplacesData": True}
    found = cluster([WEB], [], [])
    found.responses["/pyswarm/risks"] = [finding("node", "w1", "web stays down", "note", **remedy)]
    shown = texts(view(found, "/"))
    assert "web stays down" in shown
    assert command not in shown
    assert "/docs/guides/recovery.md" in shown


def test_warnings_take_one_line_above_the_services_unless_there_is_an_error():
    found = cluster([WEB], [node("w1")], [])
    warnings = [finding("node", "w1", "slow", "warning"), finding("service", "web", "killed", "warning")]
    fold, services = view(with_findings(found, "/", *warnings), "/")["parts"]
    assert (fold["summary"]["text"], services["title"]) == ("Warnings about w1, web", "Services")
    assert "slow" in texts(fold["parts"])
    with_error = with_findings(found, "/", *warnings, finding("service", "web", "broken"))
    assert view(with_error, "/")["parts"][0]["kind"] == "problems"


def test_text_gets_code_commands_and_links_to_the_manual():
    page = "docs/reference/volumes.md#unnamed-volumes"
    assert marked_up(f"set `init: true`, run `pyswarm ps`; see {page}.")["spans"] == [
        "set ",
        {"code": "init: true"},
        ", run ",
        {"command": "pyswarm ps"},
        "; see ",
        {"text": page, "href": f"/{page}"},
        ".",
    ]


@pytest.mark.parametrize("text", ["no docs/our-app.md", "open /app/docs/concepts.md", "http://a.test/docs/concepts.md"])
def test_users_path_is_no_link_to_the_manual(text: str):
    assert marked_up(text) == {"text": text}


def test_quoted_command_with_a_shells_operator_stays_text():
    assert marked_up("`pyswarm ps; reboot`") == {"text": "`pyswarm ps; reboot`"}


@pytest.mark.parametrize(("failure", "tone"), [("", "idle"), ("task 1 has failed", "busy")])
def test_only_a_rollback_after_a_failure_is_amber(failure: str, tone: str):
    rolled_back = service("web", UpdateStatus={"State": "rollback_completed"})
    found = cluster([rolled_back], [], [])
    found.statuses[rolled_back["ID"]] = {**found.status_of(rolled_back), "UpdateFailure": failure}
    assert rows(view(found, "/"), "Services")["web"]["Update"] == {"text": "rolled back", "tone": tone}


@pytest.mark.parametrize(
    "mode",
    [{"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 2}}, {"GlobalJob": {}}],
    ids=["replicated", "global"],
)
def test_finished_job_is_no_problem(mode: Json):
    job = service("report")
    job["Spec"]["Mode"] = mode
    found = cluster([job], [node("w1")], [task("report", 1, "complete"), task("report", 2, "complete")])
    job["JobStatus"] = {"JobIteration": {}}
    ended = [task("report", 0, "complete", name, JobIteration={}) for name in ("w1", "w2")]
    ended[1]["Slot"] = int("ReplicatedJob" in mode)
    found.statuses[job["ID"]] = managers_status(job, ended, [])
    shown = view(found, "/")
    assert [part["kind"] for part in shown["parts"]] == ["table"]
    assert rows(shown, "Services")["report"]["Running"] == {"text": "0/0 (2/2 completed)", "tone": "good"}


@pytest.mark.parametrize(
    ("mode", "names"),
    [
        ({"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 1}}, ["report.id-w2"]),
        ({"GlobalJob": {}}, ["report.w1", "report.w2"]),
    ],
    ids=["replicated", "global"],
)
def test_slot_0_of_a_replicated_job_is_one_slot_with_the_name_that_service_ps_shows(mode: Json, names: list[str]):
    job = service("report")
    job["Spec"]["Mode"] = mode
    retry = task("report", 0, node_name="w2")
    found = cluster([job], [node("w1"), node("w2")], [failed("report", 0), retry])
    assert list(rows(view(found, "/service/report"))) == names
    assert (task_name(retry, "report") in names) == ("ReplicatedJob" in mode)


def test_summary_counts_unreachable_managers_and_lost_nodes():
    states = ("reachable", "reachable", "unreachable")
    managers = [node(f"m{number}", ManagerStatus={"Reachability": state}) for number, state in enumerate(states)]
    shown = view(cluster([], [*managers, node("w1", "down")], []), "/")
    assert [item["text"] for item in shown["summary"]] == ["2/3 managers", "3/4 nodes", "0/0 tasks"]


def test_service_page_shows_the_last_error_of_each_slot():
    found = cluster([WEB], [node("w1")], [task("web", 1), task("web", 2), failed("web", 2)])
    shown = rows(view(found, "/service/web"))
    assert list(shown) == ["web.2", "web.1"]
    assert shown["web.2"]["State"] == {"text": "running", "tone": "good"}
    assert shown["web.2"]["Last error"]["text"] == "task: non-zero exit (1)"


def test_task_page_says_that_the_task_was_killed():
    status = {"State": "shutdown", "Timestamp": JUST_NOW, "Warning": "killed after 10s: handle SIGTERM"}
    killed = task("web", 1, "shutdown", Status=status, DesiredState="shutdown")
    assert "killed after 10s" in texts(view(cluster([WEB], [node("w1")], [killed]), f"/task/{killed['ID']}"))


def test_settings_show_what_the_last_update_has_changed():
    before = {**WEB["Spec"], "Mode": {"Replicated": {"Replicas": 5}}}
    shown = rows(view(cluster([{**WEB, "PreviousSpec": before}], [], []), "/service/web/settings"))
    assert next(iter(shown)) == "Replicas"
    assert shown["Replicas"]["Value"] == "2"
    assert shown["Replicas"]["Before the last update"]["text"] == "5"


def test_read_only_dashboard_hides_environment_and_buttons():
    web = service("web")
    volume = {"DriverConfig": {"Name": "local", "Options": {"o": "username=web,password=hunter2"}}}
    mounts = [{"Type": "volume", "Target": "/data", "VolumeOptions": volume}]
    web["PreviousSpec"] = copy.deepcopy(web["Spec"])
    web["Spec"]["TaskTemplate"]["ContainerSpec"].update(Env=["PASSWORD=hunter2"], Mounts=mounts)
    web["Spec"]["TaskTemplate"]["LogDriver"] = {"Name": "splunk", "Options": {"splunk-token": "hunter2"}}
    found = cluster([web], [], [])
    assert "hunter2" in texts(view(found, "/service/web/settings?values=shown"))
    assert "hunter2" not in texts(view(found, "/service/web/settings"))
    shown = view(found, "/service/web/settings?values=shown", is_read_only=True)
    assert "Env PASSWORD (hidden) none" in texts(shown)
    assert "hunter2" not in texts(shown)
    assert shown["heading"]["actions"] is None


def test_usage_is_measured_for_the_tasks_that_the_page_shows():
    found = cluster([WEB], [node("w1")], [task("web", n) for n in range(1, 1101)])
    page = read_page("/service/web?start=100")
    query = usage_query(page, found, view_of(Context(page, found, NOW)))
    assert len(query["filters"]["id"]) == 100
    page = read_page("/service/web?sort=-cpu")
    assert usage_query(page, found, view_of(Context(page, found, NOW)))["filters"] == {"service": ["id-web"]}
    page = read_page("/node/w1")
    assert usage_query(page, found, view_of(Context(page, found, NOW)))["filters"] == {"node": ["id-w1"]}
    found.remove_tasks([task("web", n)["ID"] for n in range(1, 1101, 2)])
    page = read_page("/service/web")
    assert usage_query(page, found, view_of(Context(page, found, NOW)))["filters"] == {"service": ["id-web"]}
    assert usage_query(read_page("/"), found, view(found, "/")) is None


def test_nodes_with_the_same_hostname_have_their_own_pages():
    lost = {**node("w1", "down"), "ID": "id-lost"}
    found = cluster([WEB], [lost, node("w1")], [task("web", 1)])
    links = [row["cells"][0]["to"] for row in view(found, "/nodes")["parts"][0]["rows"]]
    states = [view(found, address)["heading"]["facts"][0]["value"]["text"] for address in (*links, "/node/w1")]
    assert states == ["down", "ready", "ready"]


def test_cpu_and_memory_are_shown_and_sort_the_table():
    figures = {"id-a": {"CPU": 0.314, "Memory": 300 << 20}, "id-b": {"CPU": 2, "Memory": 300 << 20}}
    found = cluster([service("a"), service("b")], [], [task("a", 1), task("b", 1)])
    shown = rows(view(found, "/?sort=-cpu", usage=Usage(services=figures)), "Services")
    assert [(name, row["CPU"]["text"], row["Memory"]["text"]) for name, row in shown.items()] == [
        ("b", "200 %", "300 MiB"),
        ("a", "31 %", "300 MiB"),
    ]


def test_views_of_10000_tasks_stay_small():
    tasks = [task("web", number, node_name=f"w{number % 300}") for number in range(10_000)]
    services = [service("web", 10_000), *(service(f"empty-{number}", 0) for number in range(2000))]
    found = cluster(services, [node(f"w{number}") for number in range(300)], tasks)
    for address in ("/", "/service/web", "/service/web?start=9900", "/nodes", "/node/w7", "/find?q=e"):
        shown = view(found, address)
        assert len(as_json(shown)) < 200_000, address
        assert any(part.get("rows") for part in shown["parts"]), address
    assert list(rows(view(found, "/find?q=web.7777"), "Tasks")) == ["web.7777"]
