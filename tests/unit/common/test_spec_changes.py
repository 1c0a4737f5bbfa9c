"""Which differences between two specs count as a change for `stack plan` and `stack deploy`."""

import pytest

from pyswarm.common.spec_changes import FieldChange, changes


def spec(container=None, template=None, **fields):
    container = {"Image": "busybox", **(container or {})}
    return {"Mode": {"Replicated": {}}, "TaskTemplate": {"ContainerSpec": container, **(template or {})}, **fields}


@pytest.mark.parametrize(
    ("field", "wanted"),
    [
        ("Labels.a", spec(Labels={"a": ""})),
        ("TaskTemplate.ContainerSpec.Env.A", spec({"Env": ["A="]})),
        ("TaskTemplate.ContainerSpec.Env.A.Removed", spec({"Env": ["A"]})),
        ("TaskTemplate.ContainerSpec.Init", spec({"Init": False})),
        ("TaskTemplate.ContainerSpec.Labels.a", spec({"Labels": {"a": ""}})),
        ("TaskTemplate.ContainerSpec.StopGracePeriod", spec({"StopGracePeriod": 0})),
        ("TaskTemplate.LogDriver.Options.tag", spec(template={"LogDriver": {"Options": {"tag": ""}}})),
        ("TaskTemplate.Resources.SwapBytes", spec(template={"Resources": {"SwapBytes": 0}})),
        ("TaskTemplate.RestartPolicy.Delay", spec(template={"RestartPolicy": {"Condition": "any", "Delay": 0}})),
    ],
)
def test_empty_value_is_a_change_if_it_differs_from_the_default(field, wanted):
    current = spec(template={"RestartPolicy": {"Condition": "any"}})
    wanted["TaskTemplate"].setdefault("RestartPolicy", {"Condition": "any"})
    assert [change.field for change in changes(current, wanted, {})] == [field]


@pytest.mark.parametrize("kind", ["Secret", "Config"])
def test_each_file_of_a_secret_or_config_is_compared(kind):
    def service(*targets):
        files = [{"Name": name, "UID": "0", "GID": "0", "Mode": 0o444} for name in targets]
        return spec({f"{kind}s": [{f"{kind}Name": "app", f"{kind}ID": "", "File": file} for file in files]})

    assert changes(service("a", "b"), service("a", "b"), {}) == []
    assert changes(service("b"), service("a", "b"), {}) != []
    assert changes(service("a", "b"), service("b"), {}) != []


def test_defaults_that_the_api_adds_are_no_change():
    added = {"Privileges": {"CredentialSpec": None, "NoNewPrivileges": False}, "Isolation": "default"}
    template = {"ForceUpdate": 3, "Runtime": "container", "Networks": [{"Target": "id1"}]}
    current = spec(added, template, Mode={"Replicated": {"Replicas": 1}}, EndpointSpec={"Mode": "vip"}, DependsOn=[])
    wanted = spec(template={"Networks": [{"Target": "back"}]}, EndpointSpec={})
    assert changes(current, wanted, {"id1": "back"}) == []


def test_zero_replicas_are_shown_as_a_number():
    one, none = spec(), spec(Mode={"Replicated": {"Replicas": 0}})
    assert [change.values for change in (*changes(one, none, {}), *changes(none, one, {}))] == ["1 -> 0", "0 -> 1"]


def with_volume(**labels):
    return spec({"Mounts": [{"Type": "volume", "Source": "data", "Target": "/d", "VolumeOptions": {"Labels": labels}}]})


def test_change_of_a_volume_setting_restarts_no_task():
    (change,) = changes(with_volume(), with_volume(**{"pyswarm.volume.standby": "5m"}), {})
    assert (change.field, change.values) == ("Volumes.data.Labels.pyswarm.volume.standby", '(none) -> "5m"')
    assert not change.restarts_tasks


def test_change_of_another_volume_label_restarts_tasks():
    (change,) = changes(with_volume(), with_volume(team="shop"), {})
    assert change.restarts_tasks


def test_long_values_are_shown_where_they_differ():
    before, after = (spec({"Args": ["x" * 200, f"--level={level}", "y" * 200]}) for level in ("info", "debug"))
    (change,) = changes(before, after, {})
    old, new = change.values.split(" -> ")
    assert old == f'...{"x" * 18}", "--level=info", "{"y" * 62}...'
    assert new == f'...{"x" * 18}", "--level=debug", "{"y" * 61}...'


def test_new_content_of_a_project_path_is_shown_by_the_path_and_restarts_tasks():
    def mounting(digit):
        files = f"pyswarm.invalid/shop/files/html@sha256:{digit * 64}"
        return spec({"Mounts": [{"Type": "bind", "Target": "/www", "ProjectPath": "./html", "Files": files}]})

    (change,) = changes(mounting("1"), mounting("2"), {})
    assert (change.field, change.restarts_tasks) == ("TaskTemplate.ContainerSpec.ProjectFiles./www", True)
    assert change.values == '"./html (content 111111111111)" -> "./html (content 222222222222)"'


def test_default_counts_of_a_job_are_no_change():
    def job(**counts):
        return spec(Mode={"ReplicatedJob": counts})

    assert changes(job(MaxConcurrent=1, TotalCompletions=1), job(), {}) == []
    assert [change.values for change in changes(job(MaxConcurrent=1, TotalCompletions=3), job(), {})] == ["3 -> 1"]


@pytest.mark.parametrize(
    ("field", "before", "after", "text"),
    [
        ("Healthcheck.Interval", 3 * 10**9, None, "3s -> (none)"),
        ("UpdateConfig.Delay", 0, 90 * 10**9, "0s -> 1m30s"),
        ("Limits.MemoryBytes", 2**29, 2**30, "512MiB -> 1GiB"),
        ("Limits.MemoryBytes", 2**30, 2**30 + 1, "1073741824 -> 1073741825"),
        ("Limits.NanoCPUs", None, 5 * 10**8, "(none) -> 0.5 CPUs"),
        ("Secrets.key.key.Mode", 0o444, 0o400, "0444 -> 0400"),
        ("Env.Timeout", "1", "2", '"1" -> "2"'),
    ],
)
def test_numbers_are_shown_as_users_write_them(field, before, after, text):
    assert FieldChange(field, before, after).values == text
