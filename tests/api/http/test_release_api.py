"""The calls for releases on the socket. The tasks of the cluster in memory start at once, and jobs complete at once."""

import base64
import json
from typing import Any

import aiohttp
import pytest

from core.model import Release
from core.settings.labels import STACK
from manager.state.store import Store
from pyswarm.daemon.metrics.releases import release_metric
from tests.api.http.volume_calls import PASSWORD, Api
from tests.support.data.generated_specs import every_damage
from tests.support.memory.memory_cluster import MemoryCluster

SHOP = "/pyswarm/stacks/shop"
RELEASES = f"{SHOP}/releases"
LABELS = {STACK: "shop"}
NOWHERE = {"Placement": {"Constraints": ["node.hostname==none"]}}


@pytest.fixture
def api(session: aiohttp.ClientSession, cluster: MemoryCluster) -> Api:
    return Api(session, cluster)


def service(name: str, image: str = "web:1", task: Any = (), labels: Any = (), **fields: Any) -> Any:
    template = {"ContainerSpec": {"Image": image}, **dict(task)}
    return {"Spec": {"Name": f"shop_{name}", "Labels": LABELS | dict(labels), "TaskTemplate": template, **fields}}


def stack(version: int = 1, **options: Any) -> Any:
    secrets = [{"SecretName": "shop_key", "File": {"Name": "key"}}]
    task = {"ContainerSpec": {"Image": f"web:{version}", "Secrets": secrets}, "Networks": [{"Target": "shop_default"}]}
    return {
        "Services": [service("db", "db:1"), service("web", task=task)],
        "Networks": [{"Name": "shop_default", "Driver": "overlay", "Labels": LABELS}],
        "Secrets": [{"Name": "shop_key", "Labels": LABELS, "Data": base64.b64encode(b"%d" % version).decode()}],
        **options,
    }


def images(api: Api) -> dict[str, str]:
    return {item.spec.name: item.spec.task.container.image for item in api.cluster.services.values()}


def of_services(release: Any, field: str) -> dict[str, Any]:
    return {item["Name"]: item[field] for item in release["Services"] if field in item}


async def test_release_creates_and_updates_the_stack(api: Api) -> None:
    first = await api.post(RELEASES, stack(), 201)
    assert [(item["Kind"], item["Action"]) for item in first["Objects"]] == [
        ("network", "create"),
        ("secret", "create"),
    ]
    origin = {"Message": "Add coupons", "Commit": "3fa9c1d", "Dirty": True, "ClientUser": "ann", "ClientHost": "laptop"}
    second = await api.post(RELEASES, stack(2, **origin), 201)
    assert second["Objects"] == [{"Kind": "secret", "Name": "shop_key", "Action": "update"}]
    release = await api.get(f"{RELEASES}/2")
    assert release.items() >= {**origin, "State": "succeeded", "Previous": 1, "Stack": "shop"}.items()
    assert release["CreatedAt"] < release["EndedAt"]
    assert of_services(release, "Action") == {"shop_db": "keep", "shop_web": "update"}
    assert of_services(release, "Progress") == {"shop_web": "done"}
    assert "web:2" not in json.dumps(release), "specs have passwords, so they need ?specs=1"
    earlier = of_services(await api.get(f"{RELEASES}/2", specs="1"), "Earlier")
    assert earlier["shop_web"]["TaskTemplate"]["ContainerSpec"]["Image"] == "web:1"
    assert "(release 2)" in json.dumps(await api.get("/pyswarm/services/shop_web/history", since="1"))


async def test_dry_run_and_unchanged_stack_store_nothing(api: Api) -> None:
    await api.post(RELEASES, stack(), 201)
    index = api.cluster.store.index
    dry = await api.post(RELEASES, stack(2), dryRun="1")
    assert (dry["Outcome"], "ID" in dry["Release"]) == ("created", False)
    assert of_services(dry["Release"], "Spec")["shop_web"]["TaskTemplate"]["ContainerSpec"]["Image"] == "web:2"
    assert await api.post(RELEASES, stack()) == {"Outcome": "unchanged", "Objects": [], "Warnings": []}
    assert api.cluster.store.index == index


async def test_only_a_dry_run_may_name_an_image_that_is_not_built_yet(api: Api) -> None:
    body = {"Services": [service("web", "pyswarm.invalid/shop/web:new-build")]}
    assert (await api.post(RELEASES, body, dryRun="1"))["Outcome"] == "created"
    assert "shop/web" in await api.post(RELEASES, body, 400)


@pytest.mark.parametrize(
    ("taken", "message"),
    [
        ({"EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 8080}]}}, "port '8080' is already in use"),
        ({"labels": {"pyswarm.route.a.host": "a.test", "pyswarm.route.a.port": "80"}}, "belongs to service other"),
    ],
)
async def test_taken_port_or_host_name_of_the_last_service_changes_nothing(api: Api, taken: Any, message: str) -> None:
    await api.post(RELEASES, stack(), 201)
    last = service("z", **taken)
    other = {**last["Spec"], "Name": "other", "Labels": dict(taken.get("labels", ()))}
    await api.post("/services/create", other, 201)
    index, body = api.cluster.store.index, stack(2)
    refusal = await api.post(RELEASES, body | {"Services": [*body["Services"], last]}, 400)
    assert refusal.startswith("service shop_z: ")
    assert message in refusal
    assert api.cluster.store.index == index


async def test_service_of_another_owner_is_not_taken_over(api: Api) -> None:
    await api.post("/services/create", {**service("web")["Spec"], "Labels": {}}, 201)
    assert "shop_web already exists" in await api.post(RELEASES, stack(), 400)
    assert f"needs the label {STACK}=blog" in await api.post("/pyswarm/stacks/blog/releases", stack(), 400)


async def test_waiting_release_shows_why_and_can_be_cancelled(api: Api) -> None:
    await api.post(RELEASES, {"Services": [service("web")]}, 201)
    waits = [{"Service": "shop_migrate", "Condition": "service_completed_successfully", "Required": True}]
    services = [service("migrate", task=NOWHERE, Mode={"ReplicatedJob": {}}), service("web", "web:2", DependsOn=waits)]
    await api.post(RELEASES, {"Services": services}, 201)
    assert (await api.post(RELEASES, {"Services": services}))["Outcome"] == "joined"
    release = await api.get(f"{RELEASES}/2")
    assert of_services(release, "Progress") == {"shop_migrate": "updating", "shop_web": "waiting"}
    assert of_services(release, "WaitsFor") == {"shop_web": ["shop_migrate"]}
    assert of_services(release, "Findings")["shop_migrate"][0]["Code"] == "placement"
    await api.post(f"{SHOP}/cancel", None)
    release = await api.get(f"{RELEASES}/2")
    assert (release["State"], release["Cause"]["Code"]) == ("reverted", "cancelled")
    assert of_services(release, "NotReverted") == {"shop_migrate": "one-shot"}
    assert "no release of shop is in progress" in await api.post(f"{SHOP}/cancel", None, 400)
    states = {sample.labels["state"] for sample in release_metric(api.cluster.store).samples if sample.value}
    assert states == {"reverted"}


async def test_deadline_reverts_and_names_the_cause(api: Api) -> None:
    await api.post(RELEASES, {"Services": [service("web")]}, 201)
    await api.post(
        RELEASES, {"Services": [service("web", "web:2", NOWHERE)], "Revert": "default", "Timeout": 10**10}, 201
    )
    release = await api.get(f"{RELEASES}/2")
    assert (release["State"], release["Cause"]["Code"], images(api)) == ("reverted", "deadline", {"shop_web": "web:1"})
    assert release["Cause"]["Message"].startswith("the release has not ended within 10s: ")


async def test_repeated_rollback_with_one_request_id_is_made_once(api: Api) -> None:
    for version in (1, 2):
        await api.post(RELEASES, stack(version), 201)
    await api.post(f"{SHOP}/rollback", {"RequestID": "a"}, 201)
    again = await api.post(f"{SHOP}/rollback", {"RequestID": "a"})
    assert (again["Outcome"], again["Release"]["Number"], images(api)["shop_web"]) == ("joined", 3, "web:1")
    assert "has no release 9" in await api.post(f"{SHOP}/rollback", {"To": 9}, 404)


async def test_list_names_services_that_were_changed_since(api: Api) -> None:
    assert await api.get(RELEASES) == []
    for version in (1, 2):
        await api.post(RELEASES, stack(version), 201)
    await api.call("DELETE", "/services/shop_db")
    listed = await api.get(RELEASES)
    assert [(item["Number"], item.get("Differs")) for item in listed] == [(2, ["shop_db"]), (1, None)]


async def test_credentials_are_stored_and_kept_but_never_shown(api: Api) -> None:
    credentials = base64.urlsafe_b64encode(json.dumps({"password": PASSWORD}).encode()).decode()
    await api.post(RELEASES, {"Services": [service("web") | {"RegistryAuth": credentials}]}, 201)
    await api.post(RELEASES, {"Services": [service("web", "web:2")]}, 201)
    assert [item.spec.task.container.registry_auth for item in api.cluster.services.values()] == [credentials]
    assert credentials not in json.dumps(await api.get(f"{RELEASES}/2", specs="1"))
    await api.post(f"{SHOP}/rollback", {"RegistryAuth": {"shop_web": "e30="}}, 201)
    assert [item.spec.task.container.registry_auth for item in api.cluster.services.values()] == ["e30="]


async def test_large_configs_are_stored_with_their_release(api: Api) -> None:
    data = base64.b64encode(bytes(900_000)).decode()
    configs = [{"Name": f"shop_{number}", "Labels": LABELS, "Data": data} for number in range(3)]
    assert len((await api.post(RELEASES, stack(Configs=configs), 201))["Objects"]) == 5


async def test_releases_have_events_and_are_in_snapshots(api: Api, session: Any, after_all_events: int) -> None:
    await api.post(RELEASES, stack(), 201)
    query = {"since": "1", "until": str(after_all_events), "filters": json.dumps({"type": ["release"]})}
    async with session.get("http://socket/events", params=query) as response:
        events = [json.loads(line) for line in (await response.text()).splitlines()]
    assert [(event["Action"], event["Actor"]["Attributes"]) for event in events] == [
        ("create", {"name": "shop/1"}),
        ("update", {"name": "shop/1", "state.old": "running", "state.new": "succeeded"}),
    ]
    restored = Store()
    restored.restore(1, api.cluster.store.freeze()())
    assert restored.all(Release) == api.cluster.store.all(Release)
    assert restored.all(Release)[0].specs


async def test_settings_survive_dockers_updates(api: Api) -> None:
    async def update(status: int = 200, **settings: Any) -> Any:
        version = (await api.get("/swarm"))["Version"]["Index"]
        refusal = await api.post("/swarm/update", {"Name": "default", **settings}, status, version=version)
        spec = (await api.get("/swarm"))["Spec"]
        return refusal or (spec.get("ReleasePolicy"), spec.get("ReleaseHistory"))

    assert await update(ReleasePolicy="safe", ReleaseHistory=3) == await update() == ("safe", 3)
    assert await update(ReleasePolicy="swarm", ReleaseHistory=0) == await update() == (None, None)
    assert "use safe or swarm" in await update(400, ReleasePolicy="fast")
    assert "from 0 to 20" in await update(400, ReleaseHistory=21)


@pytest.mark.slow
async def test_damaged_request_is_no_internal_error(api: Api, session: aiohttp.ClientSession) -> None:
    body = stack(Ordered=True, Revert="default", KeepPaused=["a"], Timeout=1, Message="m", RequestID="r", Prune=True)
    body["Services"] = [{"Spec": {"Name": "shop_a", "Labels": LABELS}, "After": ["b"], "RegistryAuth": ""}]
    body["Services"][0]["Spec"]["TaskTemplate"] = {"ContainerSpec": {"Image": "a"}}
    for damaged in every_damage(body):
        async with session.post(f"http://socket{RELEASES}?dryRun=1", json=damaged) as response:
            assert response.status < 500, damaged
