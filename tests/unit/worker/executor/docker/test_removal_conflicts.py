"""The removal of a volume waits for a container that another call is removing."""

import pytest

from worker.engine.calls import EngineError
from worker.executor.docker import volumes
from worker.executor.docker.volumes import DockerVolumes
from worker.volumes.interfaces import VolumeError


class BusyEngine:
    """Refuses a removal with each of `statuses`, and accepts the next one."""

    def __init__(self, *statuses, is_in_use=False):
        self.statuses = list(statuses)
        self._is_in_use = is_in_use

    async def inspect(self, container_id):
        return {"Config": {"Labels": {}}, "State": {"Running": self._is_in_use}}

    async def containers_of_volume(self, name):
        return [{"Id": "db"}] if self._is_in_use else []

    async def remove(self, name, force=False):
        if self.statuses:
            raise EngineError(self.statuses.pop(0), "refused")

    remove_volume = remove


@pytest.fixture(params=[DockerVolumes.remove, DockerVolumes.remove_container])
def remove(request, monkeypatch):
    monkeypatch.setattr(volumes, "_RETRY_SECONDS", 0)
    return lambda engine: request.param(DockerVolumes(engine), "db")


@pytest.mark.parametrize("statuses", [(409, 409), (409, 404)])
async def test_removal_is_repeated_until_the_other_one_has_ended(remove, statuses):
    engine = BusyEngine(*statuses)
    await remove(engine)
    assert engine.statuses == []


@pytest.mark.parametrize(("status", "is_in_use"), [(409, True), (500, False)])
async def test_other_refusals_are_not_repeated(remove, status, is_in_use):
    with pytest.raises(VolumeError, match="refused"):
        await remove(BusyEngine(status, is_in_use=is_in_use))


async def test_conflict_that_lasts_too_long_is_an_error(remove, monkeypatch):
    monkeypatch.setattr(volumes, "_CONFLICT_SECONDS", -1)
    with pytest.raises(VolumeError, match="refused"):
        await remove(BusyEngine(409))
