import dataclasses

import pytest

from core.clock import SECOND
from core.model import (
    BindOptions,
    ContainerSpec,
    DNSConfig,
    GenericResource,
    HealthCheck,
    LogDriver,
    Mount,
    MountType,
    PortConfig,
    Privileges,
    Protocol,
    PublishMode,
    ResourceRequirements,
    Resources,
    RunOptions,
    SELinuxContext,
    TaskSpec,
    TmpfsOptions,
    Ulimit,
    VolumeOptions,
)
from tests.support.data.tasks import make_task
from worker.engine.calls import container_root
from worker.executor.docker.config import container_config, ignored_options, published_ports
from worker.executor.docker.describe import description
from worker.executor.docker.health import Health, health_of_state, health_of_status, why_unhealthy
from worker.network import Attachment
from worker.task_errors import TaskError

HOST = PublishMode.HOST


def config_of(spec=None, ports=(), resources=None, api=(1, 44), networks=()):
    container = spec or ContainerSpec(image="busybox")
    task_spec = TaskSpec(container=container, resources=resources, node_networks=networks)
    task = dataclasses.replace(make_task(), spec=task_spec, ports=ports)
    return container_config(task, "cluster-1", "node-1", api)


def test_config_of_a_minimal_task():
    assert config_of() == {
        "Image": "busybox",
        "Labels": {
            "com.docker.swarm.task": "",
            "com.docker.swarm.task.id": "task-1",
            "com.docker.swarm.task.name": "web.1.task-1",
            "com.docker.swarm.node.id": "node-1",
            "com.docker.swarm.service.id": "service-1",
            "com.docker.swarm.service.name": "web",
            "io.pyswarm.cluster": "cluster-1",
            "io.pyswarm.node": "node-1",
            "io.pyswarm.task": "task-1",
        },
        "Env": [],
        "HostConfig": {},
    }


def test_config_of_a_container_spec():
    spec = ContainerSpec(
        image="busybox",
        labels={"mine": "yes", "io.pyswarm.task": "forged"},
        command=("/bin/sh", "-c"),
        args=("true",),
        hostname="box",
        env=("A=1", "B"),
        dir="/srv",
        user="1:2",
        stop_signal="SIGUSR1",
        stop_grace_period=1_500_000_000,
        init=True,
        isolation="default",
    )
    resources = ResourceRequirements(Resources(2 * 10**9, 2**28), Resources(10**9, 2**27))
    config = config_of(spec, resources=resources)
    assert config["Labels"]["mine"] == "yes"
    assert config["Labels"]["io.pyswarm.task"] == "task-1"
    assert (config["Entrypoint"], config["Cmd"]) == (["/bin/sh", "-c"], ["true"])
    assert (config["Hostname"], config["Env"], config["WorkingDir"]) == ("box", ["A=1", "B"], "/srv")
    assert (config["User"], config["StopSignal"], config["StopTimeout"]) == ("1:2", "SIGUSR1", 2)
    assert config["HostConfig"] == {"Memory": 2**28, "NanoCpus": 2 * 10**9, "Init": True, "Isolation": "default"}


def test_config_of_privileges_limits_and_networking():
    spec = ContainerSpec(
        tty=True,
        open_stdin=True,
        groups=("2000", "audio"),
        read_only=True,
        hosts=("10.0.0.9 db db.local", "::1 six"),
        dns=DNSConfig(("10.0.0.53",), ("ex.org",), ("ndots:1",)),
        sysctls={"net.core.somaxconn": "1024"},
        cap_add=("CAP_NET_ADMIN",),
        cap_drop=("CAP_MKNOD",),
        ulimits=(Ulimit("nofile", 1024, 2048),),
        oom_score_adj=-100,
    )
    limits = ResourceRequirements(Resources(memory_bytes=2**28, pids=100), swap_bytes=2**27, memory_swappiness=10)
    config = config_of(spec, resources=limits)
    assert (config["Tty"], config["OpenStdin"]) == (True, True)
    assert config["HostConfig"] == {
        "GroupAdd": ["2000", "audio"],
        "ReadonlyRootfs": True,
        "ExtraHosts": ["db:10.0.0.9", "db.local:10.0.0.9", "six:::1"],
        "Dns": ["10.0.0.53"],
        "DnsSearch": ["ex.org"],
        "DnsOptions": ["ndots:1"],
        "Sysctls": {"net.core.somaxconn": "1024"},
        "CapAdd": ["CAP_NET_ADMIN"],
        "CapDrop": ["CAP_MKNOD"],
        "Ulimits": [{"Name": "nofile", "Soft": 1024, "Hard": 2048}],
        "OomScoreAdj": -100,
        "Memory": 2**28,
        "MemorySwap": 2**28 + 2**27,
        "MemorySwappiness": 10,
        "PidsLimit": 100,
    }


@pytest.mark.parametrize(("swap", "total"), [(0, 2**28), (-1, -1), (2**20, 2**28 + 2**20)])
def test_memory_swap_is_the_sum_of_memory_and_swap(swap, total):
    limits = ResourceRequirements(Resources(memory_bytes=2**28), swap_bytes=swap)
    assert config_of(resources=limits)["HostConfig"]["MemorySwap"] == total


def test_swappiness_of_zero_is_sent_to_the_engine():
    assert config_of(resources=ResourceRequirements(memory_swappiness=0))["HostConfig"] == {"MemorySwappiness": 0}
    assert config_of(resources=ResourceRequirements())["HostConfig"] == {}


def test_log_driver_of_the_service_overrides_the_clusters_log_driver():
    task = dataclasses.replace(make_task(), log_driver=LogDriver("journald"))
    of_cluster = container_config(task, "cluster-1", "node-1", (1, 44))["HostConfig"]["LogConfig"]
    assert of_cluster == {"Type": "journald", "Config": {}}
    own = dataclasses.replace(task.spec, log_driver=LogDriver("json-file", {"max-size": "1m"}))
    config = container_config(dataclasses.replace(task, spec=own), "cluster-1", "node-1", (1, 44))
    assert config["HostConfig"]["LogConfig"] == {"Type": "json-file", "Config": {"max-size": "1m"}}


def test_generic_resources_are_environment_variables():
    given = (GenericResource("gpu", "a"), GenericResource("gpu", "b"), GenericResource("ssd", value=3))
    config = container_config(dataclasses.replace(make_task(), generic=given), "cluster-1", "node-1", (1, 44))
    assert config["Env"] == ["DOCKER_RESOURCE_GPU=a,b", "DOCKER_RESOURCE_SSD=3"]


@pytest.mark.parametrize(
    ("gpus", "unit", "count", "ids"),
    [
        ("1", GenericResource("NVIDIA-GPU", "GPU-45cbf7b3"), 0, ["GPU-45cbf7b3"]),
        ("all", GenericResource("gpu", "0x1234abcd"), 0, ["0x1234abcd"]),
        ("device=1", GenericResource("gpu", "GPU-45cbf7b3"), 0, ["1"]),
        ("1", GenericResource("gpu", "left"), 1, []),
        ("1", GenericResource("gpu", value=1), 1, []),
        ("1", GenericResource("licence", "0x1234abcd"), 1, []),
    ],
)
def test_assigned_gpus_replace_the_number_of_a_request(gpus, unit, count, ids):
    task = make_task()
    container = dataclasses.replace(task.spec.container, run_options=RunOptions(gpus=(gpus,)))
    task = dataclasses.replace(task, spec=dataclasses.replace(task.spec, container=container), generic=(unit,))
    (request,) = container_config(task, "cluster-1", "node-1", (1, 44))["HostConfig"]["DeviceRequests"]
    assert (request["Count"], request["DeviceIDs"]) == (count, ids)


def test_scheduled_time_is_an_environment_variable():
    task = dataclasses.replace(make_task(), scheduled_at=1_800_000_000_900_000_000)
    assert container_config(task, "cluster-1", "node-1", (1, 44))["Env"] == [
        "PYSWARM_SCHEDULED_AT=2027-01-15T08:00:00Z"
    ]


def test_config_of_a_health_check():
    check = HealthCheck(("CMD-SHELL", "true"), 5, 4, 3, 2, 1)
    assert config_of(ContainerSpec(health_check=check))["Healthcheck"] == {
        "Test": ["CMD-SHELL", "true"],
        "Interval": 5,
        "Timeout": 4,
        "StartPeriod": 3,
        "StartInterval": 2,
        "Retries": 1,
    }
    none = HealthCheck(("NONE",))
    assert config_of(ContainerSpec(health_check=none), api=(1, 41))["Healthcheck"] == {"Test": ["NONE"]}


@pytest.mark.parametrize(
    ("status", "health"),
    [
        ("Up 3 minutes", Health.HEALTHY),
        ("Up 3 minutes (healthy)", Health.HEALTHY),
        ("Up 3 minutes (unhealthy)", Health.UNHEALTHY),
        ("Up Less than a second (health: starting)", Health.STARTING),
    ],
)
def test_health_of_a_listed_container(status, health):
    assert health_of_status(status) is health


def test_health_and_error_of_an_inspected_container():
    assert health_of_state({"Status": "running"}) is Health.HEALTHY
    assert health_of_state({"Health": {"Status": "none"}}) is Health.HEALTHY
    assert health_of_state({"Health": {"Status": "starting"}}) is Health.STARTING
    unhealthy = {
        "Health": {"Status": "unhealthy", "FailingStreak": 3, "Log": [{"ExitCode": 2, "Output": "no\nanswer\n"}]}
    }
    assert health_of_state(unhealthy) is Health.UNHEALTHY
    assert health_of_state(unhealthy, {"Retries": 4}) is Health.STARTING
    assert why_unhealthy(unhealthy) == "unhealthy container: its health check ended with exit code 2"
    slow = {"Health": {"Log": [{"ExitCode": -1, "Output": "Health check exceeded timeout (1s): password"}]}}
    assert why_unhealthy(slow) == "unhealthy container: its health check timed out"
    assert why_unhealthy({"Health": {"Log": []}}) == "unhealthy container"


def test_warnings_about_ignored_options_are_found():
    no_swap = "Your kernel does not support swap limit capabilities. Memory limited without swap."
    assert ignored_options({"HostConfig": {"Memory": 1}}, [no_swap]) == ""
    assert ignored_options({"HostConfig": {"Memory": 1, "MemorySwap": 2}}, [no_swap]) == no_swap
    swappiness = "Your kernel does not support memory swappiness capabilities. Memory swappiness discarded."
    assert ignored_options({"HostConfig": {}}, [swappiness, "a port is privileged"]) == swappiness


@pytest.mark.parametrize(("grace", "seconds"), [(0, 0), (1, 1), (SECOND, 1), (90 * SECOND, 90)])
def test_grace_period_is_rounded_up(grace, seconds):
    assert config_of(ContainerSpec(stop_grace_period=grace))["StopTimeout"] == seconds


def test_config_of_mounts():
    mounts = (
        Mount(MountType.BIND, "/src", "/dst", True, "cached", bind=BindOptions("rslave", True, True)),
        Mount(MountType.VOLUME, "data", "/data", volume=VolumeOptions(True, {"l": "1"}, "nfs", {"o": "rw"})),
        Mount(MountType.VOLUME, target="/scratch", volume=VolumeOptions()),
        Mount(MountType.TMPFS, target="/tmp", tmpfs=TmpfsOptions(2**20, 0o700)),
    )
    bind, volume, scratch, tmpfs = config_of(ContainerSpec(mounts=mounts))["HostConfig"]["Mounts"]
    assert bind == {
        "Type": "bind",
        "Source": "/src",
        "Target": "/dst",
        "ReadOnly": True,
        "Consistency": "cached",
        "BindOptions": {"Propagation": "rslave", "NonRecursive": True, "CreateMountpoint": True},
    }
    assert volume["VolumeOptions"] == {
        "NoCopy": True,
        "Labels": {"l": "1"},
        "DriverConfig": {"Name": "nfs", "Options": {"o": "rw"}},
    }
    assert scratch["VolumeOptions"] == {"NoCopy": False, "Labels": {}}
    assert (tmpfs["Type"], tmpfs["TmpfsOptions"]) == ("tmpfs", {"SizeBytes": 2**20, "Mode": 0o700})


def test_config_of_mount_options_that_need_a_newer_engine():
    mounts = (
        Mount(MountType.VOLUME, "data", "/data", volume=VolumeOptions(subpath="a/b", driver_options={"o": "rw"})),
        Mount(MountType.TMPFS, target="/tmp", tmpfs=TmpfsOptions(options=("noexec", "uid=5"))),
    )
    volume, tmpfs = config_of(ContainerSpec(mounts=mounts), api=(1, 46))["HostConfig"]["Mounts"]
    assert volume["VolumeOptions"]["Subpath"] == "a/b"
    assert volume["VolumeOptions"]["DriverConfig"] == {"Name": "", "Options": {"o": "rw"}}
    assert tmpfs["TmpfsOptions"]["Options"] == [["noexec"], ["uid", "5"]]


@pytest.mark.parametrize(
    ("mount", "needed"),
    [
        (Mount(MountType.VOLUME, "data", "/dst", volume=VolumeOptions(subpath="a")), (1, 45)),
        (Mount(MountType.TMPFS, target="/dst", tmpfs=TmpfsOptions(options=("noexec",))), (1, 46)),
    ],
)
def test_mount_option_is_refused_if_the_engine_would_ignore_it(mount, needed):
    config_of(ContainerSpec(mounts=(mount,)), api=needed)
    with pytest.raises(TaskError, match=rf"mount /dst: this node's engine is too old .*API {needed[0]}\.{needed[1]}"):
        config_of(ContainerSpec(mounts=(mount,)), api=(1, needed[1] - 1))


@pytest.mark.parametrize(("networks", "mode"), [((), None), (("bridge",), None), (("host",), "host")])
def test_only_the_host_network_sets_the_network_mode(networks, mode):
    assert config_of(networks=networks)["HostConfig"].get("NetworkMode") == mode


@pytest.mark.parametrize(
    ("privileges", "options"),
    [
        (Privileges(), None),
        (Privileges(SELinuxContext(disable=True), apparmor="disabled"), ["label=disable", "apparmor=unconfined"]),
        (
            Privileges(SELinuxContext(False, "u", "r", "t", "l"), "custom", b"{}", "default", True),
            ["label=user:u", "label=role:r", "label=level:l", "label=type:t", "seccomp={}", "no-new-privileges=true"],
        ),
        (Privileges(seccomp="unconfined"), ["seccomp=unconfined"]),
    ],
)
def test_privileges_become_security_options(privileges, options):
    config = config_of(ContainerSpec(privileges=privileges))
    assert config["HostConfig"].get("SecurityOpt") == options


def test_options_that_an_old_engine_would_ignore_are_refused():
    mount = Mount(MountType.VOLUME, "data", "/dst", volume=VolumeOptions(subpath="in"))
    with pytest.raises(TaskError, match=r"mount /dst: this node's engine is too old .*API 1\.45"):
        config_of(ContainerSpec(mounts=(mount,)), api=(1, 44))


def test_old_engine_creates_the_missing_source_of_a_bind_mount():
    mount = Mount(MountType.BIND, "/src", "/dst", read_only=True, bind=BindOptions("rslave", create_mountpoint=True))
    old = config_of(ContainerSpec(mounts=(mount,)), api=(1, 41))["HostConfig"]
    assert (old["Binds"], old.get("Mounts")) == (["/src:/dst:ro,rslave"], None)
    new = config_of(ContainerSpec(mounts=(mount,)), api=(1, 42))["HostConfig"]
    assert new["Mounts"][0]["BindOptions"]["CreateMountpoint"]


def test_engine_publishes_only_ports_in_host_mode():
    ports = (
        PortConfig(target_port=80, published_port=8080, publish_mode=HOST),
        PortConfig(target_port=80, published_port=8081, publish_mode=HOST),
        PortConfig(target_port=53, protocol=Protocol.UDP, publish_mode=HOST),
        PortConfig(target_port=90, published_port=9090),
    )
    config = config_of(ports=ports)
    assert config["ExposedPorts"] == {"80/tcp": {}, "53/udp": {}}
    bindings = {"80/tcp": [{"HostPort": "8080"}, {"HostPort": "8081"}], "53/udp": [{"HostPort": ""}]}
    assert config["HostConfig"]["PortBindings"] == bindings
    published = {
        "80/tcp": [{"HostIp": "0.0.0.0", "HostPort": "8080"}, {"HostIp": "0.0.0.0", "HostPort": "8081"}],
        "53/udp": [{"HostIp": "0.0.0.0", "HostPort": "32768"}, {"HostIp": "::", "HostPort": "32768"}],
    }
    task = dataclasses.replace(make_task(), ports=ports)
    assert published_ports(task, published) == (*ports[:2], dataclasses.replace(ports[2], published_port=32768))
    assert published_ports(task, None) == ()


@pytest.mark.parametrize(
    ("options", "folder", "root"),
    [
        (["name=seccomp,profile=default"], "/var/lib/docker", (0, 0)),
        (["name=seccomp,profile=default", "name=userns"], "/var/lib/docker/165536.165537", (165536, 165537)),
        (None, "/data/12.34", (0, 0)),
    ],
)
def test_userns_remap_changes_the_ids_that_root_has_on_the_host(options, folder, root):
    assert container_root({"SecurityOptions": options, "DockerRootDir": folder}) == root


def test_node_description_from_the_engines_info():
    info = {
        "Name": "host",
        "Architecture": "x86_64",
        "OSType": "linux",
        "NCPU": 2,
        "MemTotal": 2**30,
        "ServerVersion": "20.10",
        "Labels": ["disk=ssd", "plain", "eq=a=b"],
        "Plugins": {"Volume": ["local"], "Network": ["overlay", "bridge"], "Authorization": None},
    }
    node = description(info)
    assert (node.hostname, node.platform.architecture, node.platform.os) == ("host", "x86_64", "linux")
    assert (node.resources.nano_cpus, node.resources.memory_bytes) == (2 * 10**9, 2**30)
    assert node.engine_labels == {"disk": "ssd", "plain": "", "eq": "a=b"}
    plugins = [("Network", "bridge"), ("Network", "overlay"), ("Volume", "local")]
    assert [(plugin.type, plugin.name) for plugin in node.plugins] == plugins
    assert description(info | {"Labels": None, "Plugins": None}).plugins == ()


def test_declared_generic_resources_override_those_of_the_engine():
    info = {
        "Name": "host",
        "Architecture": "x86_64",
        "OSType": "linux",
        "NCPU": 2,
        "MemTotal": 2**30,
        "ServerVersion": "20.10",
        "GenericResources": [
            {"NamedResourceSpec": {"Kind": "gpu", "Value": "A"}},
            {"NamedResourceSpec": {"Kind": "gpu", "Value": "B"}},
            {"DiscreteResourceSpec": {"Kind": "ssd", "Value": 3}},
        ],
    }
    ssd = GenericResource("ssd", value=3)
    assert description(info).resources.generic == (GenericResource("gpu", "A"), GenericResource("gpu", "B"), ssd)
    declared = (GenericResource("gpu", "C"), GenericResource("fpga", value=1))
    assert description(info, declared).resources.generic == (*declared, ssd)
    assert description(info | {"GenericResources": None}).resources.generic == ()


ATTACHMENTS = (
    Attachment("pyswarm-a", ("10.0.1.5",), "02:42:0a:00:01:05", "10.0.1.1"),
    Attachment("pyswarm-b", ("10.0.2.7", "fd00::7"), "02:42:0a:00:02:07", "10.0.2.1"),
)


@pytest.mark.parametrize("api", [(1, 41), (1, 44)])
def test_config_of_a_task_in_networks(api):
    spec = ContainerSpec(image="busybox", dns=DNSConfig(("192.0.2.53", "127.0.0.1"), ("ex.org",), ("ndots:1",)))
    task = dataclasses.replace(make_task(), spec=TaskSpec(container=spec))
    first = dataclasses.replace(ATTACHMENTS[0], dns=DNSConfig(("127.0.0.1",), ("ex.org", "pyswarm.internal")))
    config = container_config(task, "cluster-1", "node-1", api, (first, *ATTACHMENTS[1:]))
    assert config["HostConfig"] == {
        "NetworkMode": "pyswarm-a",
        "Dns": ["10.0.1.1", "127.0.0.1"],
        "DnsSearch": ["ex.org", "pyswarm.internal"],
        "DnsOptions": ["ndots:1"],
        "Sysctls": {"net.ipv4.conf.all.rp_filter": "2"},
    }
    endpoints = {
        "pyswarm-a": {"IPAMConfig": {"IPv4Address": "10.0.1.5"}, "MacAddress": "02:42:0a:00:01:05"},
        "pyswarm-b": {
            "IPAMConfig": {"IPv4Address": "10.0.2.7", "IPv6Address": "fd00::7"},
            "MacAddress": "02:42:0a:00:02:07",
        },
    }
    if api < (1, 44):
        assert config["MacAddress"] == "02:42:0a:00:01:05"
        del endpoints["pyswarm-b"]
    assert config["NetworkingConfig"] == {"EndpointsConfig": endpoints}


def test_containers_of_a_stack_have_the_labels_of_compose_unless_the_spec_sets_them():
    own = {"com.docker.stack.namespace": "shop", "com.docker.compose.service": "mine"}
    labels = config_of(ContainerSpec(image="busybox", labels=own))["Labels"]
    assert (labels["com.docker.compose.project"], labels["com.docker.compose.service"]) == ("shop", "mine")
