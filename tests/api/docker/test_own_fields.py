"""Fields that only pyswarm has survive updates by Docker's command, and pyswarm's command can remove them."""

from core.model import Mount
from tests.support.commands.docker_cli import DockerCli
from tests.support.commands.pyswarm_cli import PyswarmCli
from tests.support.memory.memory_cluster import MemoryCluster


def mounts(cluster: MemoryCluster) -> dict[str, Mount]:
    (service,) = cluster.store.services()
    return {mount.target: mount for mount in service.spec.task.container.mounts}


async def test_a_mount_keeps_its_own_fields_until_it_changes(
    session, pyswarm: PyswarmCli, docker: DockerCli, cluster: MemoryCluster
):
    labelled = [
        {"Type": "bind", "Source": "/srv", "Target": target, "BindOptions": {"SELinux": "z"}}
        for target in ("/a", "/b", "/c")
    ]
    body = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "web", "Mounts": labelled}}}
    async with session.post("http://host/services/create", json=body) as response:
        assert response.status == 201
    update = ("service", "update", "--detach", "web")
    await docker("service", "scale", "--detach", "web=2")
    await docker(*update, "--mount-add", "type=bind,source=/srv,target=/a,readonly")
    await docker(*update, "--mount-add", "type=bind,source=/other,target=/b")
    await pyswarm(*update, "--mount-add", "type=bind,source=/srv,target=/c")
    labels = {target: mount.bind and mount.bind.selinux for target, mount in mounts(cluster).items()}
    assert labels == {"/a": "z", "/b": None, "/c": None}
    await docker("service", "rollback", "--detach", "web")
    assert mounts(cluster)["/c"].bind.selinux == "z"


async def test_mount_of_a_project_keeps_the_subpath_that_older_clients_drop(session, cluster: MemoryCluster):
    def body(**fields: object) -> object:
        mount = {"Type": "volume", "Source": "data", "Target": "/a", "VolumeOptions": {}, **fields}
        return {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "web", "Mounts": [mount]}}}

    created = body(ProjectPath="./data/sub", VolumeOptions={"Subpath": "sub"})
    async with session.post("http://host/services/create", json=created) as response:
        assert response.status == 201, await response.text()
    (service,) = cluster.store.services()
    async with session.post(f"http://host/services/web/update?version={service.meta.version}", json=body()) as response:
        assert response.status == 200
    assert (mounts(cluster)["/a"].project_path, mounts(cluster)["/a"].volume.subpath) == ("./data/sub", "sub")


async def test_update_needs_a_read_barrier_only_if_this_manager_lacks_its_version(session, cluster: MemoryCluster):
    body = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "web"}}}
    async with session.post("http://host/services/create", json=body) as response:
        assert response.status == 201
    (service,) = cluster.store.services()
    for status, barriers in ((200, 0), (500, 1)):  # the second update has an outdated version
        before = cluster.read_barriers
        path = f"http://host/services/{service.id}/update?version={service.meta.version}"
        async with session.post(path, json=body) as response:
            assert (response.status, cluster.read_barriers - before) == (status, barriers)
