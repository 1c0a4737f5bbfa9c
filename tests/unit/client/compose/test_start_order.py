"""The key `depends_on`: the order of services, warnings, and what the API gets."""

from pathlib import Path

import pytest

from pyswarm.client.compose.document import StackError
from pyswarm.client.compose.load import Stack, load
from pyswarm.client.compose.services import service_body
from pyswarm.client.deployment.prerequisites import in_order


def read(folder: Path, **services: str) -> Stack:
    """Return the stack with services of these names. Each value is the YAML of `depends_on`."""
    lines = [f"  {name}: {{image: x, depends_on: {value}}}" for name, value in services.items()]
    path = folder / "a.yml"
    path.write_text("\n".join(["services:", *lines]))
    return load([str(path)], {})


def test_services_follow_their_dependencies(tmp_path):
    stack = read(tmp_path, web="[api, cache]", api="{db: {condition: service_healthy}}", cache="[]", db="[]")
    names = list(stack.services)
    assert sorted(names) == ["api", "cache", "db", "web"]
    assert names.index("db") < names.index("api") < names.index("web") > names.index("cache")
    assert not stack.warnings


def test_services_without_dependencies_keep_their_order(tmp_path):
    assert list(read(tmp_path, c="[]", a="[]", b="[]").services) == ["c", "a", "b"]


def test_error_for_a_cycle_shows_a_line_number(tmp_path):
    with pytest.raises(StackError) as refusal:
        read(tmp_path, db="[]", one="[db, two]", two="[one]")
    message = refusal.value.message
    assert message in (
        f"{tmp_path}/a.yml:3: services.one.depends_on: services cannot wait for each other: one -> two -> one",
        f"{tmp_path}/a.yml:4: services.two.depends_on: services cannot wait for each other: two -> one -> two",
    )


@pytest.mark.parametrize(
    ("dependencies", "advice"),
    [
        ("[dbb]", "'dbb': did you mean db?"),
        ("{dbb: {condition: service_healthy}}", "'dbb': did you mean db?"),
        ("[queue]", "'queue': add it to the section `services` of the file"),
    ],
)
def test_error_for_an_unknown_service_shows_the_line_number(tmp_path, dependencies, advice):
    with pytest.raises(StackError) as refusal:
        read(tmp_path, db="[]", web=dependencies)
    assert refusal.value.message == f"{tmp_path}/a.yml:3: services.web.depends_on: undefined service {advice}"


def test_unknown_service_is_accepted_if_it_is_not_required(tmp_path):
    stack = read(tmp_path, web="{x: {condition: service_started, required: false}}")
    assert not stack.warnings
    assert service_body(stack, "s", "web")["DependsOn"] == []


def test_ignored_parts_cause_warnings(tmp_path):
    path = tmp_path / "a.yml"
    path.write_text(
        "services:\n"
        "  web: {image: x, depends_on: [db]}\n"
        "  db: {image: x, profiles: [all]}\n"
        "  api: {image: x, depends_on: {web: {condition: service_started, restart: true}}}\n"
    )
    stack = load([str(path)], {})
    assert sorted(stack.warnings) == [
        f"{path}:2: services.web.depends_on.db: ignored, because service db belongs to a profile that was not chosen",
        f"{path}:4: services.api.depends_on.web.restart: ignored, because the services restart independently: "
        "remove the key",
    ]
    assert service_body(stack, "s", "web")["DependsOn"] == []


def test_api_gets_the_full_names_and_conditions_of_dependencies(tmp_path):
    optional = "{db: {condition: service_healthy, required: false}}"
    stack = read(tmp_path, web="[db]", api=optional, db="[]")
    assert service_body(stack, "s", "web")["DependsOn"] == [
        {"Service": "s_db", "Condition": "service_started", "Required": True}
    ]
    assert service_body(stack, "s", "api")["DependsOn"] == [
        {"Service": "s_db", "Condition": "service_healthy", "Required": False}
    ]


def test_service_that_must_complete_is_not_restarted_after_success(tmp_path):
    stack = read(tmp_path, web="{migrate: {condition: service_completed_successfully}}", migrate="[]")
    assert service_body(stack, "s", "migrate")["TaskTemplate"]["RestartPolicy"] == {"Condition": "on-failure"}
    stack.services["migrate"]["restart"] = "always"
    assert service_body(stack, "s", "migrate")["TaskTemplate"]["RestartPolicy"] == {"Condition": "any"}


def test_service_comes_after_its_dependencies():
    bodies = [
        {"Name": name, "DependsOn": [{"Service": other} for other in others]}
        for name, others in {"web": ["api"], "cache": "", "api": ["db"], "log": "", "db": ""}.items()
    ]
    assert in_order(bodies) == ["db", "api", "web", "cache", "log"]
