"""The alert rules and the dashboard's queries that `pyswarm metrics` prints, checked by Prometheus."""

import json
import re
import subprocess
import sys

import yaml

VOLUME_GAUGES = [
    ("home_up", 1, 0),
    ("missing", 0, 1),
    ("started_without_data", 0, 1),
    ("backup_failures", 0, 2),
    ("backup_overdue", 0, 1),
    ("standby_overdue", 0, 1),
]
"""Each metric with a good and a bad value."""
INSPECT = "`pyswarm volume inspect db`"
VOLUME_ALERTS = {
    "SwarmVolumeHomeUnavailable": f"the node with the data of db is unavailable; see {INSPECT}",
    "SwarmVolumeMissing": f"the volume db is missing on w1; see {INSPECT}",
    "SwarmVolumeStartedWithoutData": f"a task has started on w1 without the data of db; {INSPECT} shows where it is",
    "SwarmVolumeBackupFailed": f"the last backup of db has failed; {INSPECT} shows why",
    "SwarmVolumeBackupOverdue": f"the backup of db is overdue; see {INSPECT}",
    "SwarmVolumeStandbyTooOld": f"the standby copy of db is too old; see {INSPECT}",
}
SERIES = {
    'swarm_manager_nodes{state="down",instance="m1"}': "0x10 1x60",
    'container_memory_working_set_bytes{name="full"}': "95x70",
    'container_spec_memory_limit_bytes{name="full"}': "100x70",
    'container_memory_working_set_bytes{name="unlimited"}': "95x70",
    'container_spec_memory_limit_bytes{name="unlimited"}': "0x70",
    'swarm_agent_early_task_ends_total{service_name="loop",instance="m1"}': "0+0.3x70",
    'swarm_agent_early_task_ends_total{service_name="loop",instance="w1"}': "0+0.3x70",
    'swarm_agent_early_task_ends_total{service_name="once",instance="m1"}': "0x30 50x40",
    **{
        f'swarm_volume_{metric}{{volume="{volume}",home="w1",instance="{manager}"}}': values
        for manager in ("m1", "m2")
        for metric, good, bad in VOLUME_GAUGES
        for volume, values in (("fine", f"{good}x70"), ("db", f"{good}x10 {bad}x60"))
    },
}
EXPECTED = {
    (5, "SwarmNodeDown"): [],
    (20, "SwarmNodeDown"): ["nodes that are down: 1; `pyswarm node ls` names them"],
    (20, "SwarmTaskNearMemoryLimit"): ["full uses 95% of its memory limit"],
    **{
        (minute, "SwarmServiceRestarts"): ["tasks of loop end again and again; see `pyswarm service ps`"]
        for minute in (40, 45, 46, 47, 60)
    },
    **{(5, name): [] for name in VOLUME_ALERTS},
    **{(20, name): [text] for name, text in VOLUME_ALERTS.items()},
}
SERVICE = "container_label_com_docker_swarm_service_name"


def printed(name):
    """Return what `pyswarm metrics NAME` prints."""
    command = [sys.executable, "-m", "pyswarm", "metrics", name]
    return subprocess.run(command, capture_output=True, check=True, text=True).stdout


def check(folder, series, rule_files=(), **cases):
    """Let Prometheus check `cases` with `series`, which have a value for each minute."""
    tests = [{"interval": "1m", "input_series": [{"series": k, "values": v} for k, v in series.items()], **cases}]
    (folder / "test.yml").write_text(json.dumps({"rule_files": rule_files, "tests": tests}))
    done = subprocess.run(["promtool", "test", "rules", folder / "test.yml"], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_panels_of_services_leave_out_whole_nodes(tmp_path):
    board = json.loads(printed("grafana"))
    chosen = {f"${item['name']}": item["allValue"] for item in board["templating"]["list"] if "allValue" in item}
    queries = [
        target["expr"] for panel in board["panels"] for target in panel["targets"] if "$service" in target["expr"]
    ]
    assert len(queries) > 5
    series = {}
    for metric in {metric for query in queries for metric in re.findall(r"container_\w+(?={)", query)}:
        series[f'{metric}{{id="/",instance="m1"}}'] = "1+60x10"
        series[f'{metric}{{id="/docker/1",instance="m1",{SERVICE}="web"}}'] = "1+60x10"
    cases = []
    for query in queries:
        for name, value in {**chosen, "$__rate_interval": "5m"}.items():
            query = query.replace(name, value)
        only_web = [{"labels": f'{{{SERVICE}="web"}}', "value": 1}]
        cases.append({"expr": f"count by ({SERVICE}) ({query})", "eval_time": "10m", "exp_samples": only_web})
    check(tmp_path, series, promql_expr_test=cases)


def test_panel_shows_the_age_only_of_backups_that_exist(tmp_path):
    (panel,) = (item for item in json.loads(printed("grafana"))["panels"] if item["title"].startswith("Age of backups"))
    metric = "swarm_volume_backup_data_timestamp_seconds"
    series = {f'{metric}{{volume="db"}}': "60x10", f'{metric}{{volume="new"}}': "0x10"}
    ages = [{"labels": '{volume="db"}', "value": 540}]
    case = {"expr": panel["targets"][0]["expr"], "eval_time": "10m", "exp_samples": ages}
    check(tmp_path, series, promql_expr_test=[case])


def test_alerts_fire_only_for_what_is_wrong(tmp_path):
    rules = printed("alerts")
    (tmp_path / "alerts.yml").write_text(rules)
    known = {rule["alert"]: rule["labels"] for rule in yaml.safe_load(rules)["groups"][0]["rules"]}
    own = {
        "SwarmTaskNearMemoryLimit": {"name": "full"},
        "SwarmServiceRestarts": {"service_name": "loop"},
        **{name: {"volume": "db"} | ({"home": "w1"} if "w1" in text else {}) for name, text in VOLUME_ALERTS.items()},
    }
    cases = [
        {
            "eval_time": f"{minute}m",
            "alertname": name,
            "exp_alerts": [
                {"exp_labels": known[name] | own.get(name, {}), "exp_annotations": {"summary": text}} for text in texts
            ],
        }
        for (minute, name), texts in EXPECTED.items()
    ]
    check(tmp_path, SERIES, ["alerts.yml"], alert_rule_test=cases)
