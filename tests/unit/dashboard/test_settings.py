"""The tab Settings shows each field of a spec as a text for people."""

import re
from dataclasses import replace

import pytest

from core.model import ConfigReference, FileTarget, Hook, RunOptions, SecretReference, ServiceDependency, ServiceSpec
from pyswarm.daemon.wire.service import read_service_spec, show_service_spec
from pyswarm.dashboard.views.settings import difference
from tests.support.data.dashboard_data import cluster, service
from tests.support.data.generated_specs import FULL
from tests.support.data.spec_fields import MODE, SERVICE, SERVICE_BASE, put
from tests.unit.dashboard.views import Json, rows, texts, view

SOURCE_CODE = re.compile(r"""[{}\[\]]|\b(True|False|None|true(?<!CMD true)|false|null)\b|[a-z]\.[A-Z]""")
"""Python's repr, JSON, and paths of fields."""
BASE = read_service_spec(SERVICE_BASE)
FILES = replace(
    FULL.task.container,
    secrets=(SecretReference("id", "db.key", FileTarget("key", "33", "0", 0o400)),),
    configs=(ConfigReference("id", "vote.py", FileTarget("/vote.py", "0", "0", 0o444)),),
)
EVERYTHING = replace(
    FULL, task=replace(FULL.task, container=FILES), depends_on=(ServiceDependency("db", required=False),)
)


def settings(
    spec: ServiceSpec, previous: ServiceSpec | None = None, values: str = "shown", **fields: Json
) -> dict[str, Json]:
    before = {"PreviousSpec": show_service_spec(previous)} if previous else {}
    found = cluster([service("web", Spec=show_service_spec(spec), **before)], [], [])
    return rows(view(found, f"/service/id-web/settings?values={values}", **fields))


@pytest.mark.parametrize(
    "spec",
    [EVERYTHING, *(read_service_spec(put(SERVICE_BASE, field.path, field.value)) for field in (*SERVICE, *MODE))],
    ids=["everything", *(field.path for field in (*SERVICE, *MODE))],
)
def test_no_field_is_shown_as_source_code(spec: ServiceSpec):
    rollback = difference(show_service_spec(spec), show_service_spec(BASE), {})
    for shown in (settings(spec), settings(spec, BASE), settings(BASE, spec, is_read_only=True), rollback):
        assert not SOURCE_CODE.search(texts(shown)), texts(shown)


def test_mounts_ports_and_files_are_shown_in_words():
    shown = {name: row["Value"] for name, row in settings(EVERYTHING).items()}
    assert shown["Mounts"]["list"][1:] == [
        "type volume, source v, target /c, no copy, labels a=b, subpath s, driver name local, driver options o=p",
        "type tmpfs, target /d, size 1B, mode 1770, options noexec uid=5",
    ]
    assert shown["Ports"] == "8080 → 80 (host)"
    assert shown["Secrets"] == "source db.key, target key, uid 33, mode 0400"
    assert shown["Configs"] == "source vote.py, target /vote.py"
    assert shown["Networks"] == "back"
    assert shown["Network back: aliases"] == "db"
    assert shown["Depends on"] == "db: service_started, optional"
    assert shown["Mode"] == "replicated"


def test_variable_with_the_name_of_a_field_stays_text():
    spec = read_service_spec(put(SERVICE_BASE, "TaskTemplate.ContainerSpec.Env", ["MemoryBytes=a lot", "Ports=all"]))
    shown = settings(spec)
    assert (shown["Env MemoryBytes"]["Value"], shown["Env Ports"]["Value"]) == ("a lot", "all")


def test_read_only_dashboard_hides_the_driver_options_of_networks():
    assert settings(EVERYTHING, is_read_only=True)["Network back: driver opts a"]["Value"] == "(hidden)"


def test_options_of_docker_run_are_shown_in_words():
    hook = Hook(("sh", "-c", "a b"), env=("KEY=secret",))
    options = RunOptions(privileged=True, pid="host", shm_size=1 << 30, security_opt=("seccomp={}",), pre_stop=(hook,))
    spec = replace(BASE, task=replace(BASE.task, container=replace(BASE.task.container, run_options=options)))
    shown = {name: row["Value"] for name, row in settings(spec).items()}
    assert [shown[name] for name in ("Privileged", "PID", "Shm size", "Security opt", "Pre stop")] == [
        "yes",
        "host",
        "1GiB",
        "seccomp=(a profile of 2 bytes)",
        "command sh -c 'a b', env KEY=secret",
    ]
    assert settings(spec, is_read_only=True)["Pre stop"]["Value"] == "(hidden)"


def test_passwords_are_shown_only_on_request():
    old, new = (
        replace(BASE, task=replace(BASE.task, container=replace(BASE.task.container, env=(f"PASSWORD={word}",))))
        for word in ("hunter1", "hunter2")
    )
    assert difference(show_service_spec(new), show_service_spec(old), {}) == "Env PASSWORD changed"
    assert "hunter" not in texts(settings(new, old, values=""))
    assert "hunter" not in texts(settings(new, old, is_read_only=True))
    assert "hunter2 hunter1" in texts(settings(new, old))
