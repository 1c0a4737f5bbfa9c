"""Every field of a spec can be set and read. An update without the field removes it."""

import pytest

from pyswarm.daemon.node_api import InitRequest
from tests.support.data.spec_fields import (
    AS_SENT,
    CLUSTER,
    CLUSTER_BASE,
    DEPENDENCY,
    DEPENDENCY_BASE,
    MODE,
    MODE_BASE,
    NODE,
    NODE_BASE,
    REFUSED,
    SERVICE,
    SERVICE_BASE,
    Api,
    get,
    put,
)


def names(fields):
    return [f"{field.path}={field.value}" for field in fields]


@pytest.fixture
async def api(session, node):
    await node.init(InitRequest())
    return Api(session, "1.46")


async def check_field(api, path, base, field):
    """Set the field in the object at `path`, check the value that is read, and remove the field."""
    before = await api.update(path, base)
    shown = await api.update(path, put(base, field.path, field.value))
    assert get(shown, field.path) == (field.value if field.shown is AS_SENT else field.shown)
    assert await api.update(path, base) == before


@pytest.mark.parametrize("field", SERVICE, ids=names(SERVICE))
async def test_service_field_can_be_set_and_removed(api, field):
    await check_field(api, await api.create("services", SERVICE_BASE), SERVICE_BASE, field)


@pytest.mark.parametrize("field", MODE, ids=names(MODE))
async def test_service_mode_can_be_set(api, field):
    path = await api.create("services", put(MODE_BASE, field.path, field.value))
    assert (await api.spec(path))["Mode"] == (field.value if field.shown is AS_SENT else field.shown)


@pytest.mark.parametrize("field", CLUSTER, ids=names(CLUSTER))
async def test_cluster_field_can_be_set_and_removed(api, field):
    await check_field(api, "swarm", CLUSTER_BASE, field)


@pytest.mark.parametrize("field", NODE, ids=names(NODE))
async def test_node_field_can_be_set_and_removed(api, node, field):
    await check_field(api, f"nodes/{node.local.node_id}", NODE_BASE, field)


@pytest.mark.parametrize("kind", ["secrets", "configs"])
@pytest.mark.parametrize("field", DEPENDENCY, ids=names(DEPENDENCY))
async def test_secret_or_config_field_can_be_set(api, kind, field):
    base = {"Name": "a", **DEPENDENCY_BASE}
    path = await api.create(kind, put(base, field.path, field.value))
    assert get(await api.spec(path), field.path) == field.value
    assert (await api.update(path, base))["Labels"] == {}


@pytest.mark.parametrize(("kind", "field", "reason"), REFUSED, ids=names([field for _, field, _ in REFUSED]))
async def test_unsupported_field_is_named_in_the_error(api, kind, field, reason):
    base = SERVICE_BASE if kind == "services" else {"Name": "a", **DEPENDENCY_BASE}
    status, response = await api.ask("POST", f"{kind}/create", put(base, field.path, field.value))
    assert (status, field.path.split(".")[-1].lower() in response["message"].lower()) == (400, True), reason
    assert (await api.ask("GET", kind))[1] == []


async def test_scaling_with_explicit_defaults_restarts_no_task(api, node):
    path = await api.create("services", put(SERVICE_BASE, "Mode.Replicated.Replicas", 2))
    before = set(node.cluster.tasks)
    spec = (await api.ask("GET", f"{path}?insertDefaults=true"))[1]["Spec"]
    assert {"RestartPolicy", "UpdateConfig"} <= {*spec["TaskTemplate"], *spec}
    await api.update(path, put(spec, "Mode.Replicated.Replicas", 3))
    assert len(node.cluster.tasks) == 3
    assert before < set(node.cluster.tasks)


@pytest.mark.parametrize("name", ["host", "bridge"])
async def test_service_can_use_a_local_network(api, node, name):
    """The spec shows the same network id as the response to `GET /networks/NAME?scope=swarm`."""
    path = await api.create("services", put(SERVICE_BASE, "TaskTemplate.Networks", [{"Target": name}]))
    networks = (await api.spec(path))["TaskTemplate"]["Networks"]
    assert networks == [{"Target": (await api.ask("GET", f"networks/{name}?scope=swarm"))[1]["Id"]}]
    assert await api.update(path, await api.spec(path)) == await api.spec(path)
    (service,) = node.cluster.services.values()
    assert service.spec.task.node_networks == (name,)


async def test_service_on_the_host_network_cannot_publish_ports(api):
    spec = put(SERVICE_BASE, "TaskTemplate.Networks", [{"Target": "host"}])
    status, response = await api.ask("POST", "services/create", put(spec, "EndpointSpec.Ports", [{"TargetPort": 80}]))
    assert (status, "cannot publish ports" in response["message"]) == (400, True)
