"""Specs with the same meaning are equal after `without_defaults` has removed default values."""

import pytest

from core.clock import SECOND
from core.model import (
    BindOptions,
    ContainerSpec,
    DNSConfig,
    HealthCheck,
    Mount,
    MountType,
    Placement,
    Privileges,
    ResourceRequirements,
    Resources,
    RestartPolicy,
    SELinuxContext,
    TaskSpec,
    TmpfsOptions,
    VolumeOptions,
)
from core.settings.defaults import without_defaults


def container(**fields):
    return TaskSpec(container=ContainerSpec(**fields))


def mount(**fields):
    return container(mounts=(Mount(**fields),))


@pytest.mark.parametrize(
    ("omitted", "explicit"),
    [
        (TaskSpec(), TaskSpec(restart=RestartPolicy(delay=5 * SECOND, window=0))),
        (
            TaskSpec(restart=RestartPolicy(max_attempts=2)),
            TaskSpec(restart=RestartPolicy(delay=5 * SECOND, max_attempts=2)),
        ),
        (TaskSpec(), TaskSpec(resources=ResourceRequirements(Resources(), Resources(), memory_swappiness=-1))),
        (TaskSpec(), TaskSpec(placement=Placement())),
        (TaskSpec(), TaskSpec(runtime="container")),
        (TaskSpec(), TaskSpec(node_networks=("bridge",))),
        (container(), container(stop_grace_period=10 * SECOND)),
        (container(), container(isolation="default")),
        (container(), container(dns=DNSConfig(), health_check=HealthCheck())),
        (container(), container(privileges=Privileges(SELinuxContext(), "default", b"", "default"))),
        (mount(), mount(consistency="default", bind=BindOptions("rprivate"))),
        (mount(type=MountType.VOLUME), mount(type=MountType.VOLUME, volume=VolumeOptions(driver="local"))),
        (mount(type=MountType.TMPFS), mount(type=MountType.TMPFS, tmpfs=TmpfsOptions(mode=0o1777))),
    ],
)
def test_explicit_default_equals_an_omitted_value(omitted, explicit):
    assert omitted != explicit
    assert without_defaults(omitted) == without_defaults(explicit)


@pytest.mark.parametrize(
    "spec",
    [
        TaskSpec(restart=RestartPolicy(delay=0)),
        TaskSpec(resources=ResourceRequirements(swap_bytes=0)),
        TaskSpec(resources=ResourceRequirements(memory_swappiness=0)),
        TaskSpec(node_networks=("host",)),
        container(stop_grace_period=0),
        container(init=False),
        container(health_check=HealthCheck(("NONE",))),
        container(privileges=Privileges(no_new_privileges=True)),
    ],
)
def test_spec_with_a_value_other_than_the_default_differs(spec):
    assert without_defaults(TaskSpec()) != without_defaults(spec)
