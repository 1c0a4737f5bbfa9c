"""Which autoscaled services the leader refuses, and its warnings."""

from dataclasses import replace

import pytest

from core.errors import InvalidArgument
from core.model import ContainerSpec, Mount, MountType, ServiceMode, TaskSpec, VolumeOptions
from core.model.routes import Route
from core.settings.autoscale import MEMORY_WARNING
from core.settings.routes import route_labels
from core.settings.volumes import PLACEMENT
from manager.workloads.autoscaler.checks import autoscale_warnings, check_autoscale
from tests.support.memory.control_world import ControlWorld, make_spec

RANGE, CPU, MEMORY, REQUESTS = (f"pyswarm.autoscale{key}" for key in ("", ".cpu", ".memory", ".requests"))
LABELS = {RANGE: "2-10", CPU: "0.5"}
CANARY = route_labels([Route("web.test", port=80)]) | {"pyswarm.canary.steps": "10"}


def mounting(source: str, **fields: object) -> TaskSpec:
    return TaskSpec(ContainerSpec(image="db", mounts=(Mount(MountType.VOLUME, source, "/data", **fields),)))


@pytest.mark.parametrize(
    ("labels", "fields", "error"),
    [
        ({CPU: "0.5"}, {}, "needs a range"),
        ({RANGE: "2-10"}, {}, "needs a target"),
        (LABELS | {RANGE: "0-3"}, {}, "a minimum of at least 1"),
        (LABELS | {RANGE: "5-3"}, {}, "the smaller number first"),
        (LABELS | {RANGE: "5"}, {}, "such as 2-10"),
        (LABELS | {RANGE: "1-100001"}, {}, "at most 100000 replicas"),
        (LABELS | CANARY | {RANGE: "1-251"}, {}, "with a canary can have at most 250"),
        (LABELS | {RANGE + ".cpus": "1"}, {}, r"did you mean pyswarm\.autoscale\.cpu\?"),
        *((LABELS | {CPU: text}, {}, "invalid target") for text in ("0", "0%", "-1", "nan", "1e9", "500m", "")),
        *((LABELS | {MEMORY: text}, {}, "invalid target") for text in ("80", "9" * 400, "much")),
        (LABELS | {REQUESTS: "10%"}, {}, "invalid target"),
        *((LABELS | {RANGE + ".down-after": text}, {}, "from 30s to 24h") for text in ("29s", "25h", "5", "9" * 5000)),
        (LABELS | {CPU: "70%"}, {}, "--reserve-cpu"),
        (LABELS | {CPU: "70"}, {}, "such as 70%, or up to 16 CPUs"),
        (LABELS | {MEMORY: "70%"}, {}, "--reserve-memory"),
        (LABELS | {REQUESTS: "10"}, {}, "add a route"),
        (LABELS | {"pyswarm.sidecar-of": "app"}, {}, "autoscale the main service"),
        (LABELS, {"mode": ServiceMode.GLOBAL}, "it is global"),
        (LABELS, {"mode": ServiceMode.REPLICATED_JOB}, "it is a job"),
        (LABELS, {"task": mounting("data-{{.Task.Slot}}")}, "volume data-1 is tied to a node"),
        (LABELS | {RANGE: "1-3"}, {"task": mounting("data"), "replicas": 3}, "volume data is tied to a node"),
        ({}, {"task": TaskSpec(ContainerSpec(image="web", labels=LABELS))}, "not of its containers"),
    ],
    ids=lambda value: value[:30] if isinstance(value, str) else "",
)
async def test_service_that_cannot_be_autoscaled_is_refused(labels: dict[str, str], fields: dict, error: str) -> None:
    with pytest.raises(InvalidArgument, match=error):
        await ControlWorld().create(labels=labels, **fields)


@pytest.mark.parametrize("fields", [{"read_only": True}, {"volume": VolumeOptions(labels={PLACEMENT: "any"})}], ids=str)
def test_advice_about_volumes_works(fields: dict) -> None:
    spec = make_spec(labels=LABELS | {RANGE: "1-3"}, task=mounting("data", **fields))
    check_autoscale(ControlWorld().store, spec, None)


@pytest.mark.parametrize(("requested", "stored"), [(None, 2), (1, 2), (5, 5), (50, 10), (0, 0)])
async def test_new_service_starts_within_its_range(requested: int | None, stored: int) -> None:
    assert (await ControlWorld().create(labels=LABELS, replicas=requested)).spec.replicas == stored


async def test_only_a_request_that_changes_nothing_but_the_number_gets_the_warning() -> None:
    world = ControlWorld()
    service = await world.create(labels=LABELS, replicas=4)

    async def warnings(**fields: object) -> list[str]:
        before = await world.control.get_service(service.id)
        return list(
            autoscale_warnings(replace(before.spec, **fields), before, await world.change_service(before, **fields))
        )

    assert await warnings(replicas=7) == [
        "service web is autoscaled, so it has 4 replicas and not 7. For a fixed number, set the label "
        "pyswarm.autoscale=7-7"
    ]
    assert await warnings() == []
    assert await warnings(replicas=7, task=TaskSpec(ContainerSpec(image="new"))) == []
    assert await warnings(replicas=0) == []
    assert await warnings(replicas=3) == []
    assert await warnings(labels=LABELS | {MEMORY: "1G"}) == [MEMORY_WARNING]
    assert await warnings(labels=LABELS | {MEMORY: "2G"}) == []
