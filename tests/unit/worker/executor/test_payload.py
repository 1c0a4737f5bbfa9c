"""Tests secrets and configs that are templates."""

from collections.abc import Sequence
from dataclasses import replace

import pytest

from core.gotemplate import TemplateError
from core.model import (
    Config,
    ConfigReference,
    ConfigSpec,
    ContainerSpec,
    FileTarget,
    NodeDescription,
    Secret,
    SecretOrConfig,
    SecretReference,
    SecretSpec,
    Task,
    TaskSpec,
)
from core.model.secrets_and_configs import key_of
from tests.support.data.tasks import make_task
from worker.executor.payload import MAX_SIZE, expand_payload

NODE = NodeDescription(hostname="host-1")
PASSWORD = Secret(id="s1", spec=SecretSpec(name="password", data=b"hidden {{words}}"))


def config(data: str | bytes) -> Config:
    data = data.encode() if isinstance(data, str) else data
    return Config(id="c1", spec=ConfigSpec(name="site", data=data, templating="golang"))


def task() -> Task:
    container = ContainerSpec(
        env=("MODE=fast", "EMPTY"),
        secrets=(SecretReference("s1", "password", FileTarget("pw")),),
        configs=(ConfigReference("c1", "site", FileTarget("/site")),),
    )
    return replace(make_task(), spec=TaskSpec(container=container))


def expanded(item: SecretOrConfig, available: Sequence[SecretOrConfig] = (PASSWORD,)) -> bytes:
    return expand_payload(item, task(), NODE, {key_of(other): other for other in available})


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("plain", b"plain"),
        ("{{.Service.Name}}.{{.Task.Slot}} on {{.Node.Hostname}}", b"web.1 on host-1"),
        ('{{env "MODE"}}|{{env "EMPTY"}}|{{env "NONE"}}', b"fast||"),
        ('pw={{secret "pw"}}', b"pw=hidden {{words}}"),
        ('{{if eq (env "MODE") "fast"}}-O3{{end}}', b"-O3"),
    ],
)
def test_template_can_use_properties_environment_and_secrets_of_the_task(text: str, expected: bytes) -> None:
    assert expanded(config(text)) == expected


def test_template_refers_to_a_config_by_its_target() -> None:
    other = Config(id="c1", spec=ConfigSpec(name="site", data=b"the site"))
    assert expanded(config('{{config "/site"}}'), [other]) == b"the site"


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        ("{{", "config site: "),
        ("{{.Nosuch}}", "config site: .*Nosuch"),
        ('{{secret "other"}}', "config site: the task has no secret with the requested target; valid targets: pw"),
        ('{{config "pw"}}', "the task has no config with the requested target; valid targets: none"),
        (b"\xff", "config site: not UTF-8"),
        (r'{{"\ud800"}}', "config site: unreadable string"),
    ],
)
def test_error_of_a_config_has_details(data: str | bytes, reason: str) -> None:
    with pytest.raises(TemplateError, match=reason):
        expanded(config(data))


@pytest.mark.parametrize(
    "text",
    [
        '{{index (secret "pw") 0}}',
        '{{range secret "pw"}}{{end}}',
        '{{(secret "pw").Foo}}',
        '{{secret (secret "pw")}}',
        '{{config (secret "pw")}}',
        '{{join (secret "pw") 1 2}}',
        '{{index .Service.Labels (secret "pw") "x"}}',
    ],
)
def test_error_of_a_config_does_not_reveal_a_secret(text: str) -> None:
    with pytest.raises(TemplateError) as error:
        expanded(config(text))
    assert "hidden" not in str(error.value)


def test_error_for_a_binary_secret_does_not_reveal_its_data() -> None:
    binary = replace(PASSWORD, spec=replace(PASSWORD.spec, data=b"ab\xfe"))
    with pytest.raises(TemplateError) as error:
        expanded(config('{{secret "pw"}}'), [binary])
    assert error.value.reason == "config site: secret password is not UTF-8, so a template cannot use it"


@pytest.mark.parametrize("data", [b"{{hidden}}", b"{{.Hidden}}", b"hidden \xff", b'{{secret "hidden"}}'])
def test_error_of_a_secret_has_no_details(data: bytes) -> None:
    secret = Secret(id="s1", spec=SecretSpec(name="password", data=data, templating="golang"))
    with pytest.raises(TemplateError) as error:
        expanded(secret)
    assert (
        error.value.reason == "secret password: the template is malformed, or refers to something that does not exist"
    )


def test_size_of_an_expanded_template_is_limited() -> None:
    big = replace(PASSWORD, spec=replace(PASSWORD.spec, data=b"x" * (MAX_SIZE // 2 + 1)))
    with pytest.raises(TemplateError, match="longer than"):
        expanded(config('{{secret "pw"}}{{secret "pw"}}'), [big])
