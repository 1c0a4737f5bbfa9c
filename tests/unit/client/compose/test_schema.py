"""The check of keys and types. tests/compose/test_keys.py compares the table with the real Docker Compose."""

import pytest

from pyswarm.client.compose.document import StackError, parse
from pyswarm.client.compose.schema import check


def error_of(text: str) -> str:
    try:
        check(parse(text, "file")[0].content)
    except StackError as error:
        return error.message
    return ""


@pytest.mark.parametrize(
    "service",
    [
        "{x-any: [1], deploy: {x-any: 1}}",
        "{deploy: null, command: null, networks: {back: null}}",
        "{scale: 2.0, cpu_percent: 100, oom_score_adj: -1000, cpu_count: '-1'}",
        "{gpus: [{other: 1}], storage_opt: {'a b': []}, ulimits: {NOFILE: []}}",
        "{pull_policy: every_12h, cap_add: [a, a], depends_on: {db: {}}}",
    ],
)
def test_valid_service_is_accepted(service: str) -> None:
    assert error_of(f"services: {{web: {service}}}") == ""


@pytest.mark.parametrize(
    ("setting", "message"),
    [
        ("scale: 1.5", "scale: must be a whole number or text, not 1.5"),
        ("scale: .inf", "scale: must be a whole number or text, not inf"),
        ("cpus: true", "cpus: must be a number or text, not True"),
        ("cgroup: shared", "cgroup: must be host or private, not 'shared'"),
        ("cgroup: 1", "cgroup: must be text, not 1"),
        ("gpus: some", "gpus: must be all, not 'some'"),
        ("cpu_count: -1", "cpu_count: -1 is less than the minimum of 0"),
        ("cpu_percent: 101", "cpu_percent: 101 is greater than the maximum of 100"),
        ("pull_policy: only when it has changed", "pull_policy: 'only when it has changed' is not valid here"),
        ("devices: [{target: /a}]", "devices[0]: the key source is missing"),
        ("labels: {a: []}", "labels.a: must be text or a number or true or false or empty, not a list"),
        ("logging: {colour: red}", "logging.colour: unknown key; valid keys: driver, options"),
        ("extends: {service: a, x-own: 1}", "extends.x-own: unknown key; valid keys: service, file"),
        ("post_start: [{comand: a}]", "post_start[0].comand: unknown key; did you mean command?"),
        ("provider: {typ: a}", "provider.typ: unknown key; did you mean type?"),
    ],
)
def test_wrong_value_is_explained(setting: str, message: str) -> None:
    assert error_of(f"services:\n  web:\n    {setting}") == f"file:3: services.web.{message}"


def test_outermost_mistake_is_reported() -> None:
    assert error_of("services:\n  a: {image: 1}\n  b: 1\n  c: {image: 1}").startswith("file:3: services.b: ")


def test_innermost_mistake_is_reported_in_a_value_with_several_forms() -> None:
    text = "services:\n  a:\n    build:\n      context: 1\n      tags: [1]\n      target: 1"
    assert error_of(text).startswith("file:5: services.a.build.tags[0]: ")
