import pytest

from core.errors import FailedPrecondition
from core.settings.labels import STOPPED
from manager.validation import validate_service_spec
from pyswarm.client.stopping import is_stopped, origin_of, resumed, stopped
from pyswarm.daemon.wire.service import read_service_spec, show_service_spec
from tests.support.data.migration_states import service

HTTP = {"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "ingress"}
HTTPS = {**HTTP, "TargetPort": 443, "PublishedPort": 8443}
MODES = [
    {"Replicated": {"Replicas": 3}},
    {"Replicated": {"Replicas": 0}},
    {"Global": {}},
    {"ReplicatedJob": {"MaxConcurrent": 2, "TotalCompletions": 5}},
    {"GlobalJob": {}},
]


def web(**fields):
    labels = {"team": "a", "pyswarm.proxy-protocol": "8080"}
    template = {"Placement": {"Constraints": ["node.role==worker"]}}
    return service("web", template, Labels=labels, EndpointSpec={"Ports": [HTTP, HTTPS]}, **fields)["Spec"]


@pytest.mark.parametrize("mode", MODES)
def test_stopped_spec_is_valid_has_no_ports_and_resumes_as_it_was(mode):
    spec = show_service_spec(read_service_spec(web(Mode=mode)))
    stored = read_service_spec(stopped(stopped(spec, "digest")))
    validate_service_spec(stored)
    assert not stored.endpoint.ports
    assert stored.labels.keys() == {"team", STOPPED}
    shown = show_service_spec(stored)
    assert (is_stopped(spec), is_stopped(shown), origin_of(shown)) == (False, True, "digest")
    assert resumed(shown) == spec


def test_replicas_and_ports_that_were_set_after_the_stop_stay():
    spec = stopped(web())
    spec["Mode"]["Replicated"]["Replicas"] = 7
    spec["EndpointSpec"]["Ports"] = [{**HTTP, "TargetPort": 81}]
    assert not is_stopped(spec)
    assert resumed(spec)["Mode"] == {"Replicated": {"Replicas": 7}}
    assert resumed(spec)["EndpointSpec"]["Ports"] == [HTTPS, {**HTTP, "TargetPort": 81}]


@pytest.mark.parametrize(
    "text",
    [
        "",
        "[]",
        "null",
        "[" * 100_000,
        '{"Mode":{"Global":{}}}',
        '{"Mode":{"Replicated":3}}',
        '{"Mode":{"Replicated":{}},"Ports":[1]}',
        '{"Mode":{"Replicated":{}},"Labels":[]}',
    ],
    ids=lambda text: text[:40],
)
def test_damaged_label_is_refused_with_advice(text):
    spec = stopped(web())
    spec["Labels"][STOPPED] = text
    with pytest.raises(FailedPrecondition, match="is damaged: deploy the service again"):
        resumed(spec)
