"""The alert rules and the dashboard's queries that `pyswarm metrics` prints, checked by Prometheus."""

import json
import re
import subprocess
import sys

import pytest
import yaml

pytestmark = pytest.mark.programs("promtool")
VOLUME_GAUGES = [
    ("home_up", 1, 0),
    ("missing", 0, 1),
    ("started_without_data", 0, 1),
    ("backup_failures", 0, 2),
    ("backup_overdue", 0, 1),
    ("backup_unreadable", 0, 1),
    ("standby_overdue", 0, 1),
]
"""Each metric with a good and a bad value."""
INSPECT = "`pyswarm volume inspect db`"
VOLUME_ALERTS = {
    "SwarmVolumeHomeUnavailable": f"node w1 with the data of db is unavailable; see {INSPECT}",
    "SwarmVolumeMissing": f"the volume db is missing on w1; see {INSPECT}",
    "SwarmVolumeStartedWithoutData": f"a task has started on w1 without the data of db; {INSPECT} shows where it is",
    "SwarmVolumeBackupFailed": f"the last backup of db has failed; {INSPECT} shows why",
    "SwarmVolumeBackupOverdue": f"the backup of db is overdue; see {INSPECT}",
    "SwarmVolumeBackupUnreadable": f"no other node can read the backup of db; {INSPECT} shows where it lies",
    "SwarmVolumeStandbyTooOld": f"the standby copy of db is too old; see {INSPECT}",
}


def of_leaders(metric, labels, before, after):
    """Return a series whose value changes in minute 11. The leader m1 fails in minute 30; m2 answers a minute later."""
    return {
        f'swarm_{metric}{{{labels},instance="m1"}}': f"{before}x10 {after}x18 stale",
        f'swarm_{metric}{{{labels},instance="m2"}}': f"_x31 {after}x39",
    }


def of_service(name, metric, before, after):
    return of_leaders(f"service_{metric}", f'service_name="{name}",stack="blog",mode="replicated"', before, after)


def of_route(service, up, requests, errors):
    """Return the series of a route with these requests and errors each minute. The errors begin in minute 11."""
    labels = f'route="{service}.test/",service_name="{service}",stack="blog"'
    return {
        **of_leaders("route_up", labels, 1, up),
        f'swarm_route_requests_total{{{labels},instance="m1"}}': f"0+{requests}x29 stale",
        f'swarm_route_requests_total{{{labels},instance="m2"}}': f"0x29 0+{requests}x40",
        f'swarm_route_server_errors_total{{{labels},instance="m1"}}': f"0x10 {errors}+{errors}x18 stale",
        f'swarm_route_server_errors_total{{{labels},instance="m2"}}': f"0x29 0+{errors}x40",
    }


def of_workload(name, more="", **metrics):
    """Return the series of a cron job or an autoscaled service. Each metric has its values before and after."""
    labels = f'service_name="{name}",stack="blog"{more}'
    return {key: values for item in metrics.items() for key, values in of_leaders(item[0], labels, *item[1]).items()}


def of_autoscaled(name, least, replicas, load):
    """Return the series of a service with at most 5 replicas, whose load rises from its target of 0.5."""
    counts = {"autoscale_min_replicas": (least, least), "autoscale_max_replicas": (5, 5)}
    return {
        **of_workload(name, **counts, autoscale_replicas=(least, replicas)),
        **of_workload(name, ',metric="cpu"', autoscale_load=(0.5, load), autoscale_target=(0.5, 0.5)),
        **of_workload(name, ',metric="memory"', autoscale_load=(1, 1), autoscale_target=(9, 9)),
    }


SERIES = {
    **{
        f'swarm_stack_release_state{{stack="{stack}",state="{state}",instance="m2"}}': values
        for stack, state, values in (
            ("blog", "reverted", "0x10 1x60"),
            ("blog", "failed", "0x70"),
            ("shop", "succeeded", "1x70"),
        )
    },
    **of_workload("blog_dump", cron_last_run_failed=(0, 1), cron_overdue=(0, 1), cron_overlaps=(0, 3)),
    **of_workload("blog_slow_once", cron_last_run_failed=(0, 0), cron_overdue=(0, 0), cron_overlaps=(0, 1)),
    **of_workload("blog_paused", cron_paused=(0, 1), cron_overlaps=(0, 3)),
    **of_autoscaled("blog_web", least=2, replicas=5, load=0.8),
    **of_autoscaled("blog_just_enough", least=2, replicas=5, load=0.52),
    **of_autoscaled("blog_growing", least=2, replicas=4, load=0.8),
    **of_autoscaled("blog_fixed", least=5, replicas=5, load=0.8),
    **of_route("blog_mysql", up=0, requests=1, errors=1),
    **of_route("blog_web", up=1, requests=100, errors=25),
    **of_route("blog_finished", up=0, requests=100, errors=1),
    **of_leaders("node_up", 'node_id="id1",node_name="w1"', 1, 0),
    **of_leaders("node_up", 'node_id="id2",node_name="w2"', 1, 1),
    **of_service("blog_mysql", "replicas_desired", 1, 1),
    **of_service("blog_mysql", "replicas_running", 1, 0),
    **of_service("blog_web", "replicas_desired", 3, 3),
    **of_service("blog_web", "replicas_running", 3, 2),
    **of_service("blog_web", "replicas_pending", 0, 1),
    **of_service("blog_web", "update_paused", 0, 1),
    **of_service("blog_finished", "replicas_desired", 1, 0),
    **of_service("blog_finished", "replicas_running", 1, 0),
    'swarm_manager_leader{instance="m1"}': "1x29 stale",
    'swarm_manager_leader{instance="m2"}': "0x30 1x29 stale",
    'swarm_node_info{instance="10.0.0.2:9377",node_name="w2"}': "1x70",
    'swarm_node_manager{instance="10.0.0.2:9377"}': "0x70",
    'swarm_agent_connected{instance="10.0.0.2:9377"}': "1x10 0x60",
    'swarm_agent_blocked_peers{instance="10.0.0.2:9377"}': "0x10 2x60",
    'swarm_agent_disk_used_ratio{path="/",instance="10.0.0.2:9377"}': "0.5x10 0.9x60",
    'swarm_agent_disk_used_ratio{path="/data",instance="10.0.0.2:9377"}': "0.8x70",
    **{
        f'swarm_{metric}{{{label}="{name}",instance="m2"}}': values
        for metric, label in (
            ("cluster_backup_failures", "target"),
            ("backup_check_failures", "target"),
            ("notifier_failing", "notifier"),
        )
        for name, values in (("fine", "0x70"), ("bad", "0x10 1x60"))
    },
    'swarm_node_clones{node_id="id1",node_name="w1",instance="m1"}': "_x10 1x60",
    'machine_memory_bytes{instance="10.0.0.2:9377"}': "100x70",
    'container_memory_working_set_bytes{id="/",instance="10.0.0.2:9377"}': "92x70",
    'container_memory_working_set_bytes{name="full",instance="10.0.0.2:9377"}': "95x70",
    'container_spec_memory_limit_bytes{name="full",instance="10.0.0.2:9377"}': "100x70",
    'container_cpu_cfs_periods_total{name="full",instance="10.0.0.2:9377"}': "0+10x70",
    'container_cpu_cfs_throttled_periods_total{name="full",instance="10.0.0.2:9377"}': "0+9x70",
    'container_memory_working_set_bytes{name="unlimited",instance="10.0.0.2:9377"}': "95x70",
    'container_spec_memory_limit_bytes{name="unlimited",instance="10.0.0.2:9377"}': "0x70",
    'swarm_agent_early_task_ends_total{service_name="loop",instance="m1"}': "0+0.3x70",
    'swarm_agent_early_task_ends_total{service_name="loop",instance="w1"}': "0+0.3x70",
    'swarm_agent_early_task_ends_total{service_name="once",instance="m1"}': "0x30 50x40",
    **{
        f'swarm_volume_{metric}{{volume="{volume}",home="w1",instance="{manager}"}}': values
        for manager in ("m1", "m2")
        for metric, good, bad in VOLUME_GAUGES
        for volume, values in (("fine", f"{good}x70"), ("db", f"{good}x10 {bad}x60"))
    },
    **{
        f'swarm_path_home_up{{path="{path}",home="w1",instance="{manager}"}}': values
        for manager in ("m1", "m2")
        for path, values in (("/fine", "1x70"), ("/data", "1x10 0x60"))
    },
    **{
        f'swarm_route_certificate_{metric}{{certificate="{name}",instance="{manager}"}}': values
        for manager in ("m1", "m2")
        for metric in ("expires_soon", "failing")
        for name, values in (("fine", "0x70"), ("a.test", "0x10 1x60"))
    },
    **{
        f'swarm_image_{metric}{{image="{image}",instance="{manager}"}}': values
        for manager in ("m1", "m2")
        for image, copies in (("fine", 3), ("few", 1), ("lost", 0))
        for metric, values in (("copies", f"3x10 {copies}x60"), ("copies_wanted", "3x70"))
    },
}
W2 = {"instance": "10.0.0.2:9377", "node_name": "w2"}
WEB, EXPLAIN = {"service_name": "blog_web", "stack": "blog"}, "`pyswarm service explain blog_web`"
DISCONNECTED = "has no connection to a manager; see `pyswarm info` there"
DUMP, WHY = WEB | {"service_name": "blog_dump"}, "`pyswarm service explain blog_dump`"
LASTING = {
    "SwarmDiskFull": {"the disk of / on w2 is 90% full; see `pyswarm status`": W2 | {"path": "/"}},
    "SwarmClusterBackupFailed": {
        "the last backup of the cluster to bad has failed; see `pyswarm status`": {"target": "bad"}
    },
    "SwarmBackupCheckFailed": {"the check of the backups on bad has failed; see `pyswarm status`": {"target": "bad"}},
    "SwarmNotifierFailing": {"the receiver bad gets no messages; see `pyswarm notify ls`": {"notifier": "bad"}},
    "SwarmReleaseFailed": {
        "the last release of blog has the state reverted; `pyswarm stack releases blog` shows why": {
            "stack": "blog",
            "state": "reverted",
        }
    },
    "SwarmCronJobFailed": {f"the last run of blog_dump has failed; {WHY} shows why": DUMP},
    "SwarmCronJobOverdue": {f"blog_dump has not run at its scheduled time; {WHY} shows why": DUMP},
    "SwarmCronJobNeverEnds": {f"no run of blog_dump has ended during 3 scheduled times; see {WHY}": DUMP},
    "SwarmNodeDown": {
        "node w1 is down; see `pyswarm node inspect --pretty id1`": {"node_id": "id1", "node_name": "w1"}
    },
    "SwarmNodeCloned": {
        "a clone of node w1 tries to connect; `pyswarm status` shows its address": {"node_id": "id1", "node_name": "w1"}
    },
    "SwarmNodeDisconnected": {f"node w2 {DISCONNECTED}": W2},
    "SwarmNodePacketsBlocked": {"packets between node w2 and other nodes are lost; see `pyswarm info` there": W2},
    "SwarmServiceDown": {
        "blog_mysql 0/1: no task runs; see `pyswarm service explain blog_mysql`": WEB | {"service_name": "blog_mysql"}
    },
    "SwarmServiceDegraded": {f"blog_web 2/3: some tasks do not run; see {EXPLAIN}": WEB},
    "SwarmTasksWait": {f"tasks of blog_web that wait for a node: 1; {EXPLAIN} shows why": WEB},
    "SwarmUpdatePaused": {f"the update of blog_web is paused; {EXPLAIN} shows why": WEB},
    "SwarmPathHomeUnavailable": {
        "node w1 with the data of /data is unavailable; see `pyswarm path ls`": {"path": "/data", "home": "w1"}
    },
    "SwarmImageCopiesMissing": {
        "a build of the image few has too few copies: 1; see `pyswarm image ls`": {"image": "few"}
    },
    "SwarmImageUnavailable": {
        "a build of the image lost has no copy on a node that is up; see `pyswarm image ls`": {"image": "lost"}
    },
    "SwarmRouteDown": {
        "blog_mysql.test/ does not answer; `pyswarm service explain blog_mysql` shows why": WEB
        | {"service_name": "blog_mysql", "route": "blog_mysql.test/"}
    },
    "SwarmRouteErrors": {
        "25% of the responses of blog_web.test/ are errors; see `pyswarm service logs blog_web`": WEB
        | {"route": "blog_web.test/"}
    },
    "SwarmCertificateExpiresSoon": {
        "the certificate a.test expires soon or has expired; see `pyswarm cert ls`": {"certificate": "a.test"}
    },
    "SwarmCertificateFailing": {
        "the certificate a.test is not issued or renewed; `pyswarm cert ls` shows why": {"certificate": "a.test"}
    },
    "SwarmNodeMemory": {"node w2 uses 92% of its memory": W2},
    "SwarmTaskThrottled": {"full on w2 often waits because of its CPU limit": W2 | {"name": "full"}},
    **{
        name: {text: {"volume": "db"} | ({"home": "w1"} if "w1" in text else {})}
        for name, text in VOLUME_ALERTS.items()
    },
}
"""Alerts that begin between the minutes 5 and 25, and fire also while the leader changes: their texts and labels."""
NO_LEADER = "no leader of the cluster answers: tasks run, but nothing can be changed; see `pyswarm info` on a manager"
RESTARTS = "tasks of loop end again and again; see `pyswarm service explain loop`"
AT_MAXIMUM = f"blog_web has its maximum of replicas, and 160% of its target load; see {EXPLAIN}"
EXPECTED = {
    (25, "SwarmAutoscaleAtMaximum"): {},
    **{(minute, "SwarmAutoscaleAtMaximum"): {AT_MAXIMUM: WEB} for minute in (27, 30, 31, 32, 35)},
    **{(5, name): {} for name in LASTING},
    **{(minute, name): alerts for name, alerts in LASTING.items() for minute in (25, 30, 31, 32)},
    (20, "SwarmTaskNearMemoryLimit"): {"full on w2 uses 95% of its memory limit": W2 | {"name": "full"}},
    **{(minute, "SwarmServiceRestarts"): {RESTARTS: {"service_name": "loop"}} for minute in (40, 45, 46, 47, 60)},
    (31, "SwarmWithoutLeader"): {},
    (65, "SwarmWithoutLeader"): {NO_LEADER: {}},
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
        target["expr"] for panel in board["panels"] for target in panel["targets"] if f"{SERVICE}=~" in target["expr"]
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


def test_panels_count_services_and_nodes_once_while_the_leader_changes(tmp_path):
    expected = {"Nodes up": 1, "Nodes down": 1, "Services": 3, "Services with missing tasks": 2, "Tasks running": 2}
    series = {name: values.removesuffix(" stale") for name, values in SERIES.items()}
    cases = [
        {
            "expr": panel["targets"][0]["expr"].replace("$service", ".+"),
            "eval_time": "32m",
            "exp_samples": [{"labels": "{}", "value": expected[panel["title"]]}],
        }
        for panel in json.loads(printed("grafana"))["panels"]
        if panel["title"] in expected
    ]
    assert len(cases) == len(expected)
    check(tmp_path, series, promql_expr_test=cases)


def test_panels_of_workloads_show_each_service_once_and_no_job_without_a_success(tmp_path):
    series = of_autoscaled("web", least=2, replicas=4, load=0.75)
    series |= of_workload("dump", cron_last_success_timestamp_seconds=(0, 600), cron_last_run_failed=(0, 1))
    series |= of_workload("new", cron_last_success_timestamp_seconds=(0, 0), cron_last_run_failed=(0, 0))
    expected = {
        "Time since the last success, by cron job": {'service_name="dump"': 32 * 60 - 600},
        "Cron jobs that have failed or are overdue": {'service_name="dump"': 1, 'service_name="new"': 0},
        "Load of autoscaled services, as a share of the target": {
            'service_name="web",metric="cpu"': 1.5,
            'service_name="web",metric="memory"': 1 / 9,
        },
        "Replicas of autoscaled services": {'service_name="web"': 4},
    }
    queries = {panel["title"]: panel["targets"][0]["expr"] for panel in json.loads(printed("grafana"))["panels"]}
    cases = [
        {
            "expr": queries[title].replace("$service", ".+"),
            "eval_time": "32m",
            "exp_samples": [{"labels": f"{{{labels}}}", "value": value} for labels, value in samples.items()],
        }
        for title, samples in expected.items()
    ]
    check(tmp_path, {name: values.removesuffix(" stale") for name, values in series.items()}, promql_expr_test=cases)


def test_panels_of_routes_add_up_the_counters_of_all_leaders(tmp_path):
    expected = {"Requests, by route": 100 / 60, "Responses with 5xx, by route": 0.25, "Mean response time, by route": 2}
    series = of_route("web", up=1, requests=100, errors=25)
    series |= {k.replace("requests", "response_seconds"): v for k, v in of_route("web", 1, 200, 25).items()}
    cases = [
        {
            "expr": f"round({panel['targets'][0]['expr']}, 0.01)".replace("$service", ".+").replace(
                "$__rate_interval", "5m"
            ),
            "eval_time": f"{minute}m",
            "exp_samples": [{"labels": '{route="web.test/"}', "value": round(expected[panel["title"]], 2)}],
        }
        for panel in json.loads(printed("grafana"))["panels"]
        if panel["title"] in expected
        for minute in (25, 40)
    ]
    assert len(cases) == 2 * len(expected)
    check(tmp_path, series, promql_expr_test=cases)


def test_alerts_fire_only_for_what_is_wrong_and_name_it(tmp_path):
    rules = printed("alerts")
    (tmp_path / "alerts.yml").write_text(rules)
    known = {rule["alert"]: rule["labels"] for rule in yaml.safe_load(rules)["groups"][0]["rules"] if "alert" in rule}
    assert known.keys() == {name for _, name in EXPECTED}
    cases = [
        {
            "eval_time": f"{minute}m",
            "alertname": name,
            "exp_alerts": [
                {"exp_labels": known[name] | labels, "exp_annotations": {"summary": text}}
                for text, labels in alerts.items()
            ],
        }
        for (minute, name), alerts in EXPECTED.items()
    ]
    check(tmp_path, SERIES, ["alerts.yml"], alert_rule_test=cases)
