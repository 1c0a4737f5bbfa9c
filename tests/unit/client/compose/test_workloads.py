"""The keys for cron jobs, autoscaling and sidecars."""

import pytest

from core.settings.sidecars import FAMILY, Sidecar
from pyswarm.client.compose.load import load
from pyswarm.client.compose.services import service_body
from pyswarm.client.compose.unsupported import check
from tests.support.compose_files import error_of

OTHERS = "services:\n  web: {image: x}\n  proxy: {image: x, network_mode: 'service:web'}\n"


def file_with(keys: str) -> str:
    return f"{OTHERS}  a: {{image: x, {keys}}}"


@pytest.mark.parametrize(
    ("keys", "shares"),
    [
        ("network_mode: 'service:proxy'", ("network",)),
        ("pid: 'service:web', ipc: 'service:web', volumes_from: [web]", ("pid", "ipc", "volumes")),
        ("volumes_from: ['web:ro']", ("volumes:ro",)),
        ("x-sidecar-of: web", ()),
        ("x-sidecar-of: {service: web, shares: [pid, network]}", ("network", "pid")),
        ("volumes_from: [web], x-cron: '@daily'", None),
        ("volumes_from: [web], scale: 3", None),
        ("volumes_from: [web, proxy]", None),
    ],
)
def test_keys_make_a_sidecar_where_it_can_run(keys: str, shares: tuple[str, ...] | None) -> None:
    labels = service_body(load(["-"], {}, file_with(keys)), "s", "a")["Labels"]
    assert FAMILY.read(labels) == (None if shares is None else Sidecar("s_web", shares))


@pytest.mark.parametrize(
    ("keys", "error"),
    [
        ("x-cron: '61 * * * *'", "x-cron.schedule: "),
        ("x-cron: {schedule: '@daily', timzone: UTC}", "x-cron.timzone: unknown key; did you mean timezone?"),
        ("x-cron: '@daily', deploy: {mode: global}", "deploy.mode: only a job"),
        ("x-cron: '@daily', deploy: {replicas: 0}", "deploy.replicas: the runs would start no task"),
        ("x-autoscale: 2-10", "x-autoscale.replicas: it needs a target: write it like"),
        ("deploy: {labels: [pyswarm.cron.timout=1h]}", "deploy.labels.pyswarm.cron.timout: it is unknown; did you"),
        ("network_mode: 'service:wep'", "network_mode: undefined service 'wep': did you mean web?"),
        ("network_mode: 'service:web', ports: [80]", "ports: the service shares the network of web"),
        ("pid: 'service:proxy'", "pid: proxy is a sidecar of web"),
        ("pid: 'service:a'", "pid: a would be its own sidecar"),
    ],
)
def test_error_has_the_line(keys: str, error: str) -> None:
    assert f":4: services.a.{error}" in error_of(file_with(keys))


@pytest.mark.parametrize(
    ("keys", "warning"),
    [
        ("x-cronjob: '@daily'", "the key is called x-cron"),
        ("x-cron: '@daily', restart: unless-stopped", "restart: a failing run is retried without end"),
        ("labels: [pyswarm.cron=@daily]", "it belongs under `deploy.labels`"),
        ("deploy: {labels: {swarm.cronjob.schedule: '0 * * * * *'}}", 'pyswarm.cron: "0 * * * * *"'),
    ],
)
def test_setting_without_effect_gets_advice(keys: str, warning: str) -> None:
    assert warning in "".join(check(load(["-"], {}, file_with(keys))))
