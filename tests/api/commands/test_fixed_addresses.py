"""Services with a fixed address, through pyswarm's and Docker's commands."""

import pytest


@pytest.fixture
async def dns(pyswarm, cluster):
    assert (await pyswarm.run("network", "create", "--subnet", "10.9.0.0/24", "lan")).exit == 0
    assert (await create(pyswarm, "dns", "10.9.0.53")).exit == 0


async def create(pyswarm, name, address, *flags):
    flags = ("--detach", "--no-resolve-image", "--name", name, "--network", f"name=lan,ip={address}", *flags)
    return await pyswarm.run("service", "create", *flags, "nginx")


@pytest.mark.usefixtures("dns")
async def test_unusable_addresses_are_refused(pyswarm, cluster):
    for arguments, message in [
        (["10.9.0.53"], "because service dns has it"),
        (["10.9.0.2"], "it is the virtual IP of service dns"),
        (["10.9.0.1"], "choose an address in 10.9.0.0/24"),
        (["10.8.0.5"], "choose an address in 10.9.0.0/24"),
        (["ten"], "invalid address 'ten'"),
        (["10.9.0.54", "--replicas", "2"], "only a replicated service with one replica"),
    ]:
        result = await create(pyswarm, "other", *arguments)
        assert result.exit == 1
        assert message in result.stderr
    assert len(list(cluster.store.services())) == 1


@pytest.mark.usefixtures("dns")
async def test_address_survives_an_update_by_dockers_command(docker, cluster):
    assert (await docker.run("service", "update", "--detach", "--env-add", "A=1", "dns")).exit == 0
    (service,) = cluster.store.services()
    assert (service.spec.task.container.env, service.spec.task.networks[0].address) == (("A=1",), "10.9.0.53")
    assert "one replica" in (await docker.run("service", "scale", "--detach", "dns=2")).stderr
