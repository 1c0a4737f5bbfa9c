"""Specs that `service create` and `service update` build from their flags."""

import copy

import click
import pytest

from pyswarm.cli.service.change import change_spec
from pyswarm.cli.service.create import create, service_spec
from pyswarm.cli.service.update import update
from pyswarm.client.inputs.env_file import EnvFileError

CURRENT = {
    "Name": "web",
    "Labels": {"old": "1"},
    "TaskTemplate": {
        "ContainerSpec": {
            "Image": "busybox",
            "Env": ["A=1", "B=2"],
            "Mounts": [{"Type": "bind", "Source": "/a", "Target": "/a"}, {"Type": "tmpfs", "Target": "/t"}],
        },
        "Placement": {"Constraints": ["node.role==worker", "node.labels.a==b"]},
    },
    "Mode": {"Replicated": {"Replicas": 2}},
    "EndpointSpec": {"Ports": [{"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "ingress"}]},
}


def flags(command: click.Command, *arguments: str) -> dict[str, object]:
    return command.make_context("x", [*arguments]).params


def updated(*arguments: str) -> dict:
    spec = copy.deepcopy(CURRENT)
    given = flags(update, "web", *arguments)
    given.pop("service")
    change_spec(spec, given)
    return spec


def created(*arguments: str) -> dict:
    given = flags(create, *arguments)
    return service_spec("web", given.pop("image"), given.pop("arguments"), given)


def test_nothing_changes_without_flags():
    assert updated() == CURRENT
    assert created("busybox") == {
        "Name": "web",
        "Labels": {},
        "TaskTemplate": {"ContainerSpec": {"Image": "busybox:latest", "Init": False}},
        "Mode": {"Replicated": {}},
        "EndpointSpec": {"Mode": "vip"},
    }


def test_add_and_rm_flags_change_only_the_named_items():
    container = updated(
        "--env-add=B=3", "--env-add=C=4", "--env-rm=A", "--mount-rm=/t", "--mount-add=type=bind,source=/b,target=/a",
        "--container-label-add=x=y",
    )["TaskTemplate"]["ContainerSpec"]  # fmt: skip
    assert container["Env"] == ["B=3", "C=4"]
    assert container["Mounts"] == [{"Type": "bind", "Source": "/b", "Target": "/a"}]
    assert container["Labels"] == {"x": "y"}
    assert updated("--label-rm=old", "--label-add=new=2", "--label-rm=none")["Labels"] == {"new": "2"}
    constraints = ["node.id==x", "node.labels.a==b"]
    changed = updated("--constraint-rm=node.role==worker", "--constraint-add=node.id==x")
    assert changed["TaskTemplate"]["Placement"]["Constraints"] == constraints


def test_two_added_mounts_with_the_same_target_are_refused():
    with pytest.raises(click.ClickException, match="duplicate mount target: /a"):
        updated("--mount-add=type=volume,source=x,target=/a", "--mount-add=type=volume,source=y,target=/a")


def test_port_is_removed_only_if_its_protocol_and_mode_match():
    def published(*arguments: str) -> list[tuple[int, int]]:
        ports = updated(*arguments)["EndpointSpec"]["Ports"]
        return [(port.get("PublishedPort", 0), port["TargetPort"]) for port in ports]

    assert published("--publish-rm=80") == []
    assert published("--publish-rm=80/udp") == [(8080, 80)]
    assert published("--publish-rm=target=80,mode=host") == [(8080, 80)]
    assert published("--publish-rm=8080:80", "--publish-add=9090:80") == [(9090, 80)]
    assert published("--publish-add=9090:81", "--publish-add=8080:80") == [(8080, 80), (9090, 81)]


def test_flag_also_sets_dockers_defaults_for_related_fields():
    spec = updated("--restart-max-attempts=3", "--update-delay=2s", "--reserve-cpu=0.5")
    assert spec["TaskTemplate"]["RestartPolicy"] == {"Condition": "any", "Delay": 5 * 10**9, "MaxAttempts": 3}
    assert spec["UpdateConfig"]["Parallelism"] == 1
    assert spec["UpdateConfig"]["Delay"] == 2 * 10**9
    assert spec["TaskTemplate"]["Resources"] == {"Limits": {}, "Reservations": {"NanoCPUs": 5 * 10**8}}


def test_force_flag_increments_force_update_in_the_spec():
    assert updated("--force")["TaskTemplate"]["ForceUpdate"] == 1


def test_replicas_flag_accepts_0_and_is_refused_for_a_global_service():
    assert updated("--replicas=0")["Mode"] == {"Replicated": {"Replicas": 0}}
    with pytest.raises(click.ClickException, match="replicas can only be used with replicated or replicated-job mode"):
        created("--mode=global", "--replicas=2", "busybox")


def test_last_variable_of_the_same_name_wins():
    assert created("-eA=1", "-eB=2", "-eA=3", "busybox")["TaskTemplate"]["ContainerSpec"]["Env"] == ["A=3", "B=2"]


def test_arguments_after_the_image_are_passed_to_the_container():
    spec = created("-d", "busybox", "sleep", "--detach=false", "-h")
    assert spec["TaskTemplate"]["ContainerSpec"]["Args"] == ["sleep", "--detach=false", "-h"]


def test_conflicting_flags_are_refused():
    for arguments, message in (
        (["--no-healthcheck", "--health-cmd=true"], "--no-healthcheck conflicts with --health-"),
        (["--log-opt=a=b"], "--log-opt needs --log-driver"),
        (["--max-concurrent=2"], "max-concurrent can only be used with replicated-job mode"),
        (["--mode=global-job", "--replicas=2"], "replicas can only be used with replicated or replicated-job mode"),
        (["--mode=global", "--replicas-max-per-node=2"], "replicas-max-per-node can only be used with replicated"),
    ):
        with pytest.raises(click.ClickException, match=message):
            created(*arguments, "busybox")
    with pytest.raises(click.ClickException, match="max-concurrent can only be used with replicated-job mode"):
        updated("--max-concurrent=2")


def test_memory_swap_and_swappiness_are_written_to_the_spec():
    resources = created("--limit-memory=64m", "--memory-swap=32m", "--memory-swappiness=-1", "busybox")["TaskTemplate"]
    assert resources["Resources"] == {
        "Limits": {"MemoryBytes": 64 << 20},
        "Reservations": {},
        "SwapBytes": 32 << 20,
        "MemorySwappiness": -1,
    }
    assert updated("--memory-swap=-1")["TaskTemplate"]["Resources"]["SwapBytes"] == -1


def test_env_flag_overrides_env_file(tmp_path, monkeypatch):
    monkeypatch.setenv("HERE", "mine")
    monkeypatch.delenv("NOWHERE", raising=False)
    file = tmp_path / "env"
    file.write_text("# a comment\n\nA=1\n  B=two words\nHERE\nNOWHERE\n")
    container = created(f"--env-file={file}", "--env=A=2", "busybox")["TaskTemplate"]["ContainerSpec"]
    assert container["Env"] == ["A=2", "B=two words", "HERE=mine"]
    with pytest.raises(EnvFileError, match="cannot read"):
        created("--env-file=/nowhere/none", "busybox")
