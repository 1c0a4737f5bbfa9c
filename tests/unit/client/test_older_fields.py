"""Clients read a field of the API, and a text only if the daemon is too old for the field."""

from pyswarm.client.older_fields import has_docker_swarm, replaces_data, services_using

WARNING_OF_0_4_0 = (
    "WARNING: this node's Docker Engine is also part of a Docker Swarm. That is another cluster, and `docker` commands "
    "reach it unless their context names pyswarm's socket. To move its services to pyswarm and then end it, see "
    "`pyswarm migrate --help`"
)


def test_fields_decide_whatever_the_texts_say():
    assert has_docker_swarm({"Swarm": {"HasDockerSwarm": True}, "Warnings": ["reworded"]})
    assert services_using({"Services": ["web"], "UsedBy": ["reworded"]}) == ["web"]
    assert services_using({"Services": [], "UsedBy": ["service web, before its update"]}) == []


def test_command_that_replaces_data_is_known_by_its_field_or_by_the_text_of_version_0_6_0():
    assert replaces_data({"Message": "", "Command": "reworded", "ReplacesData": True})
    assert replaces_data({"Message": "", "Command": "pyswarm volume restore --node-is-off data"})
    assert not replaces_data({"Message": "", "Command": "pyswarm volume backup data"})


def test_texts_of_version_0_4_0_are_understood():
    assert has_docker_swarm({"Swarm": {}, "Warnings": [WARNING_OF_0_4_0]})
    assert not has_docker_swarm({"Swarm": {}, "Warnings": ["WARNING: No swap limit support"]})
    assert not has_docker_swarm({"Swarm": {}, "Warnings": None})
    assert services_using({"UsedBy": ["service web", "a task of service db"]}) == ["web"]
