import re
from dataclasses import dataclass, fields, is_dataclass, replace
from pathlib import Path
from typing import get_args, get_type_hints

import pytest

from core import model
from core.errors import FailedPrecondition, InvalidArgument, PermissionDenied
from core.model import (
    BackupTarget,
    BackupTargetSpec,
    BindOptions,
    Config,
    ConfigReference,
    ConfigSpec,
    EndpointSpec,
    FileTarget,
    Gateway,
    GatewaySpec,
    GenericResource,
    Hook,
    ImageSpec,
    LogDriver,
    MainTask,
    Mount,
    MountType,
    Network,
    NetworkReference,
    NetworkSpec,
    PortConfig,
    Privileges,
    ReleaseOptions,
    ReleaseRequest,
    ResourceRequirements,
    Resources,
    Role,
    RouterSpec,
    RunOptions,
    Secret,
    SecretReference,
    SecretSpec,
    SELinuxContext,
    Service,
    ServiceDependency,
    ServiceMode,
    Subnet,
    Task,
    TmpfsOptions,
    Ulimit,
    Volume,
    VolumeAction,
    VolumeCommand,
    VolumeOptions,
    VolumeSpec,
    WantedService,
)
from core.model.router_settings import AcmeSettings
from core.model.routes import Route
from core.settings.labels import STACK
from core.settings.routes import SETTINGS
from manager.finding import Code
from manager.rules.team_fields import FIELDS, LABELS
from manager.rules.team_rules import Rules
from manager.teams.policy import check_image, violations, violations_of_task
from manager.workloads.one_offs import one_off_spec
from tests.support.memory.control_world import ControlWorld
from tests.support.memory.shop_team import in_stack, new_world, put_team, request_id, team, web

SHOP = team(domains=("shop.test", "*.shop.test"), ports=("8000-8099",))
DIGEST = "sha256:" + "0" * 64
FILE = FileTarget("file")
OF_LABEL = '{{index .Service.Labels "com.docker.stack.namespace"}}'


@pytest.fixture
async def world() -> ControlWorld:
    world = await new_world(SHOP, team("blog"))
    await world.change(lambda tx: tx.create(Gateway("g", spec=GatewaySpec("ops.a.shop.test"))))
    return world


def bind(source: str, **options) -> dict:
    return {"mounts": (Mount(MountType.BIND, source, "/mnt", **options),)}


def volume(source: str = "shop_data", **options) -> dict:
    return {"mounts": (Mount(MountType.VOLUME, source, "/mnt", volume=VolumeOptions(**options)),)}


def route(**keys: str) -> dict:
    return {
        "labels": {f"pyswarm.route.1.{key}": text for key, text in {"host": "shop.test", "port": "80", **keys}.items()}
    }


def run(**options) -> dict:
    return {"run_options": RunOptions(**options)}


def port(number: int) -> dict:
    return {"endpoint": EndpointSpec(ports=(PortConfig(target_port=80, published_port=number),))}


def secret(name: str, secret_id: str = "id") -> dict:
    return {"secrets": (SecretReference(secret_id, name, FILE),)}


REFUSED = [
    ({"mounts": (Mount(MountType.VOLUME, "shop_data", "//x/../proc/"),)}, "a mount at"),
    ({"mounts": (Mount(MountType.VOLUME, "shop_data", '{{"/dev"}}'),)}, "a mount at"),
    (run(tmpfs=("/dev:rw",)), "a mount at"),
    ({"stop_grace_period": 10**13}, "stop_grace_period"),
    (run(privileged=True), "privileged of RunOptions. No exception"),
    (run(pid="host"), "pid"),
    (run(ipc="host"), "ipc"),
    (run(cgroup="host"), "cgroup"),
    (run(cpu_shares=8192), "cpu_shares"),
    (run(cpu_period=50_000), "without cpu_quota"),
    (bind("/srv/$(id)"), "--allow 'bind:/srv/$(id)'"),
    (bind("/srv,gpus"), "No exception"),
    (run(runtime="kata"), "runtime"),
    (run(annotations=("a=b",)), "annotations"),
    (run(cgroup_parent="system.slice"), "cgroup_parent"),
    (run(memswap_limit=-1), "memswap_limit"),
    (run(post_start=(Hook(("true",), privileged=True),)), "privileged of Hook"),
    (run(security_opt=("seccomp=unconfined",)), "security_opt"),
    (run(devices=("/dev/fuse:/dev/x",)), "`pyswarm team update shop --allow device:/dev/fuse`"),
    (run(gpus=("all",)), "--allow gpus"),
    (run(tmpfs=("/t:size=1m,rbind",)), "tmpfs option 'rbind'"),
    ({"mounts": (Mount(MountType.TMPFS, "", "/t", tmpfs=TmpfsOptions(options=("size=1,dev",))),)}, "option 'dev'"),
    ({"privileges": Privileges(seccomp="unconfined")}, "seccomp"),
    ({"privileges": Privileges(apparmor="disabled")}, "apparmor"),
    ({"privileges": Privileges(SELinuxContext(disable=True))}, "disable of SELinuxContext"),
    ({"cap_add": ("cap_sys_admin",)}, "--allow cap:SYS_ADMIN"),
    ({"cap_add": ("ALL",)}, "--allow cap:ALL"),
    ({"cap_add": ("NET_RAW",)}, "--allow cap:NET_RAW"),
    ({"oom_score_adj": -1}, "oom_score_adj"),
    ({"sysctls": {"net.ipv4.ip_forward": "1"}}, "sysctls"),
    ({"ulimits": (Ulimit("rtprio", 99, 99),)}, "ulimits"),
    ({"resources": ResourceRequirements(Resources(memory_bytes=1 << 30), swap_bytes=-1)}, "swap"),
    ({"resources": ResourceRequirements(None, Resources(generic=(GenericResource("gpu", value=1),)))}, "--allow gpus"),
    ({"log_driver": LogDriver("syslog")}, "log driver"),
    ({"log_driver": LogDriver("", {"fluentd-address": "a:1"})}, "log option"),
    (bind("/srv/scratch", read_only=True), "--allow bind:/srv/scratch`"),
    (bind("/etc/localtime"), "bind mount"),
    (bind("/etc/localtime", read_only=True, bind=BindOptions(selinux="Z")), "bind mount"),
    (bind("/etc/localtime", read_only=True, bind=BindOptions("rshared")), "propagation"),
    (bind("/pyswarm.invalid/shop.html"), "bind mount"),
    (bind("/pyswarm.invalid/../srv", project_path="./a", files=f"pyswarm.invalid/shop/a@{DIGEST}"), "bind mount"),
    (bind("/pyswarm.invalid/shop.a", project_path="./a", files=f"pyswarm.invalid/blog/a@{DIGEST}"), "image blog/a"),
    (bind("/srv/{{.Node.ID}}"), "template"),
    (volume("blog_data"), "volume blog_data"),
    (volume("shopping_data"), "volume shopping_data"),
    (volume('shop{{"ping_data"}}'), "before the template"),
    (volume('{{"blog_data"}}'), "not the team's"),
    (volume(OF_LABEL + "shop_data"), "not the team's"),
    (volume(driver="nfs"), "volume driver"),
    (volume("", driver_options={"o": "bind"}), "driver_options"),
    (volume(labels={"pyswarm.volume.backup": "offsite"}), "--allow backup:offsite"),
    (volume(labels={"pyswarm.volume.backup-mode": " Live"}), "live"),
    (volume(labels={"pyswarm.volume.standby": "5m node={{.Node.ID}}"}), "template"),
    (volume(labels={"pyswarm.first-files": f"pyswarm.invalid/blog/a@{DIGEST}"}), "pyswarm.first-files"),
    (volume(labels={STACK: "blog"}), "stack blog"),
    ({"image": "pyswarm.invalid/blog/web"}, "image blog/web"),
    ({"image": "0123456789ab"}, "may be an id"),
    ({"networks": ()}, "--allow network:bridge"),
    ({"networks": (), "node_networks": ("host",)}, "--allow network:host"),
    ({"networks": (NetworkReference("blog_net"),)}, "--allow network:blog_net"),
    ({"networks": (NetworkReference("shop_net", driver_options={"a": "b"}),)}, "driver_options"),
    (secret("blog_key"), "--allow secret:blog_key"),
    ({"configs": (ConfigReference("id", "settings", FILE),)}, "config settings"),
    ({"depends_on": (ServiceDependency("blog_db"),)}, "service blog_db"),
    (route(password="blog_users"), "--allow secret:blog_users"),
    (route(page="blog_page"), "config blog_page"),
    ({"labels": {"pyswarm.one-off": "blog_db"}}, "service blog_db"),
    ({"labels": {"pyswarm.one-off-stack": "blog"}}, "stack blog"),
    (route(host="blog.test"), "--domains 'blog.test'"),
    (route(host="myshop.test"), "outside the team's domains"),
    (route(redirect="blog.test"), "blog.test"),
    (route(host="ops.a.shop.test"), "gateway"),
    (route(host="*.a.shop.test"), "gateway"),
    (route(tls="secret:shop_cert+blog_key"), "--allow secret:blog_key"),
    ({**port(0), "labels": {"pyswarm.route.1.host": "blog.test"}}, "blog.test"),
    (port(22), "--ports 22"),
    ({"labels": {STACK: "blog"}}, "in the stack 'blog'"),
    ({"labels": {STACK: "Shop"}}, "in the stack 'Shop'"),
    ({"container_labels": {STACK: "other"}}, "in the stack 'other'"),
    ({"labels": {"pyswarm.path./srv": "create"}}, "--allow label:pyswarm.path./srv"),
    ({"labels": {"pyswarm.port-handover": "take-over"}}, "pyswarm.port-handover"),
    ({"labels": {"Traefik.enable": "true"}}, "--allow label:Traefik.enable"),
    ({"labels": {"pyswarm.not-invented-yet": ""}}, "pyswarm.not-invented-yet"),
    ({"container_labels": {"pyswarm.docker-socket": "engine"}}, "container label"),
    ({"container_labels": {"io.pyswarm.unnamed-volumes": "blog_data"}}, "container label"),
    ({"container_labels": {"com.docker.swarm.service.name": "blog_db"}}, "container label"),
    ({"mode": ServiceMode.GLOBAL}, "--allow global"),
    ({"mode": ServiceMode.REPLICATED_JOB, "labels": {"pyswarm.cron": "*/30 * * * * *"}}, "one run a minute"),
]


@pytest.mark.parametrize(("changes", "reason"), REFUSED, ids=[reason for _, reason in REFUSED])
async def test_rule_binds_every_way_to_a_spec(world: ControlWorld, changes: dict, reason: str) -> None:
    control, bad = world.control, web(**changes)
    good = Service("old", spec=web(mode=bad.mode), previous_spec=bad)
    release = ReleaseRequest("shop", ReleaseOptions(revert="never"), (WantedService(in_stack(bad)),))
    calls = [
        lambda: control.create_service(bad, request_id()),
        lambda: control.dry_run_service(bad),
        lambda: control.check_stack_routes([bad], (), ()),
        lambda: control.submit_release(release, request_id(), dry_run=True),
        lambda: control.update_service("old", world.store.service("old").meta.version, bad),
        lambda: control.rollback_service("old", world.store.service("old").meta.version),
    ]
    await world.change(lambda tx: tx.create(good))
    index = world.store.index
    for call in calls:
        with pytest.raises(PermissionDenied, match=f"service shop_web: the policy of team shop .*{re.escape(reason)}"):
            await call()
    assert world.store.index == index


@pytest.mark.parametrize(
    "changes",
    [
        {"cap_add": ("chown",), "cap_drop": ("ALL",), "oom_score_adj": 500, "user": "root", "hostname": "{{.Node.ID}}"},
        run(security_opt=("no-new-privileges",), tmpfs=("/t:exec,size=5m",), post_start=(Hook(("true",)),)),
        {"privileges": Privileges(SELinuxContext(), "default", no_new_privileges=True)},
        {"log_driver": LogDriver("json-file", {"max-size": "1m"}), "ulimits": (Ulimit("nofile", 9, 9),)},
        {**bind("/etc/timezone", read_only=True), "labels": {"pyswarm.path./etc/timezone": ""}},
        volume("", labels={"pyswarm.volume.placement": "pin"}),
        run(cpu_shares=2048, cpu_quota=50_000, domainname="shop.test", ipc="private", cgroup="private", cpuset="0"),
        {**run(memswap_limit=2 << 30), "resources": ResourceRequirements(Resources(memory_bytes=1 << 30))},
        volume("Shop.data"),
        {**volume(OF_LABEL + "_data"), "labels": {STACK: "shop"}},
        volume("shop_data-{{.Task.Slot}}"),
        volume("{{ .Service.Name }}-{{.Task.Slot}}"),
        route(host="*.b.shop.test", tls="off"),
        port(8099),
        port(0),
        {"image": "registry.example.com:5000/web:1"},
        {"mode": ServiceMode.REPLICATED_JOB, "labels": {"pyswarm.cron": "30 * * * * *"}},
        {"networks": (), "labels": {"pyswarm.sidecar-of": "shop_db", "pyswarm.sidecar-shares": "network"}},
    ],
)
async def test_ordinary_spec_is_accepted(world: ControlWorld, changes: dict) -> None:
    await world.control.create_service(web(**changes), request_id())


@pytest.mark.parametrize(
    ("exception", "changes", "nearby"),
    [
        ("bind:/srv/a", {**bind("/srv/a/"), "labels": {"pyswarm.path./srv/a": "create"}}, bind("/srv/a/b")),
        ("bind:/srv/a", bind("/srv/a"), bind("/srv/a/link/..")),
        ("bind:/srv/a", bind("/srv/a"), {"mounts": (Mount(MountType.BIND, "/srv/a", "/dev"),)}),
        (
            "bind:/dev/dri",
            {"mounts": (Mount(MountType.BIND, "/dev/dri", "/dev/dri"),)},
            {"mounts": (Mount(MountType.BIND, "/dev/dri", '{{"/proc"}}'),)},
        ),
        ("cap:NET_ADMIN", {"cap_add": ("CAP_NET_ADMIN",)}, {"cap_add": ("SYS_ADMIN",)}),
        ("device:/dev/fuse", run(devices=("/dev/fuse",)), run(devices=("/dev/sda:/dev/fuse",))),
        ("label:traefik.*", {"labels": {"traefik.enable": "true"}}, {"labels": {"pyswarm.pins": ""}}),
        ("log:journald", {"log_driver": LogDriver("journald")}, {"log_driver": LogDriver("syslog")}),
        ("global", {"mode": ServiceMode.GLOBAL}, run(gpus=("1",))),
        ("gpus", run(gpus=("1",)), {"mode": ServiceMode.GLOBAL}),
        ("secret:wild", secret("wild"), secret("wild_2")),
        (
            "network:proxy",
            {"networks": (NetworkReference("proxy"),)},
            {"networks": (NetworkReference("proxy", address="10.0.0.9"),)},
        ),
        ("backup:a", volume(labels={"pyswarm.volume.backup": "a"}), volume(labels={"pyswarm.volume.backup": "ab"})),
    ],
)
async def test_exception_allows_only_what_it_names(world: ControlWorld, exception: str, changes, nearby) -> None:
    assert violations(world.store, web(**changes))
    await put_team(world, replace(SHOP, allow=(exception,)))
    assert violations(world.store, web(**changes)) == []
    assert violations(world.store, web(**nearby))


@pytest.mark.parametrize(
    "name",
    [
        *(DIGEST, "0" * 64, "abc", "localhost/a", "LOCALHOST.:5000/a", "a.localhost/a", "127.0.0.1:5000/a", "127.1/a"),
        *("0x7f000001:80/a", "0.0.0.0/a", "[::1]:5000/a", "[::ffff:7f00:1]/a", "169.254.0.7/a", "[fe80::1]/a"),
        *("pyswarm-build.invalid/blog/web", "pyswarm.invalid:443/blog/web", "docker.io/pyswarm.invalid/blog/web"),
    ],
)
async def test_image_of_the_node_itself_is_refused(world: ControlWorld, name: str) -> None:
    with pytest.raises(PermissionDenied):
        check_image(world.store, name)
    assert violations(world.store, web(image=name))
    for ordinary in ("nginx", "db:1", f"nginx@{DIGEST}", "docker.io/library/nginx", "192.0.2.1:5000/a", "ghcr.io/a/b"):
        check_image(world.store, ordinary)


async def test_refusal_is_the_same_whether_or_not_the_foreign_object_exists(world: ControlWorld) -> None:
    async def refusals() -> list[str]:
        found = []
        for changes in (
            secret("blog_key"),
            {"image": "pyswarm.invalid/blog/web"},
            {"networks": (NetworkReference("blog_2"),)},
        ):
            with pytest.raises(PermissionDenied) as error:
                await world.control.create_service(web(**changes), request_id())
            found.append(error.value.message)
        return found

    before = await refusals()
    await world.control.create_object(Secret(spec=SecretSpec("blog_key", data=b"x")), request_id())
    added = await world.control.add_image(ImageSpec("blog/web", digest=DIGEST), "n")
    await world.control.tag_image(added.id, "latest", {})
    network_id = await world.control.create_object(Network(spec=NetworkSpec("blog_2")), request_id())
    assert await refusals() == before
    for ref in (network_id, network_id[:6]):
        (text,) = violations(world.store, web(networks=(NetworkReference(ref),)))
        assert "blog" not in text


async def test_foreign_secret_cannot_be_used_by_its_id_under_an_own_name(world: ControlWorld) -> None:
    foreign = await world.control.create_object(Secret(spec=SecretSpec("blog_key", data=b"x")), request_id())
    with pytest.raises(InvalidArgument, match="secret not found: shop_key"):
        await world.control.create_service(web(**secret("shop_key", foreign)), request_id())


async def test_sidecar_cannot_join_a_foreign_service(world: ControlWorld) -> None:
    with pytest.raises(PermissionDenied, match="service Blog_db"):
        await world.control.create_service(web(labels={"pyswarm.sidecar-of": "Blog_db"}), request_id())


async def test_check_of_routes_does_not_compare_foreign_secrets(world: ControlWorld) -> None:
    with pytest.raises(PermissionDenied, match="the name blog_key"):
        await world.control.check_stack_routes([web()], (), [SecretSpec("blog_key", data=b"x")])


async def test_errors_do_not_name_the_services_of_others(world: ControlWorld) -> None:
    await world.control.create_service(web("marker"), request_id())
    with pytest.raises(FailedPrecondition, match=r"in use by service \(outside the team\)$"):
        await world.control.remove_object(Network, "shop_net")


@pytest.mark.parametrize(
    "changes",
    [
        *(
            secret("shop_key"),
            volume(),
            volume("shop_{{.Task.Slot}}"),
            route(),
            port(8000),
            {"labels": {STACK: "shop"}},
        ),
        {"container_labels": {STACK: "shop"}},
        {"image": "pyswarm.invalid/shop/web"},
        {"labels": {"pyswarm.sidecar-of": "shop_web"}},
        {"configs": (ConfigReference("id", "shop_conf", FILE),)},
    ],
)
async def test_service_of_no_team_cannot_use_what_a_team_has(world: ControlWorld, changes: dict) -> None:
    with pytest.raises(PermissionDenied, match="belongs to team shop"):
        await world.control.create_service(web("tool", **changes), request_id())
    assert violations(world.store, web("tool", **changes)) == []


async def test_service_of_no_team_is_not_bound(world: ControlWorld) -> None:
    await world.control.create_service(web("shopping_web", **run(privileged=True), **bind("/srv")), request_id())


async def test_one_off_job_keeps_the_policy_and_cannot_leave_the_team_by_its_name(world: ControlWorld) -> None:
    await world.control.create_service(one_off_spec(world.store, in_stack(web()), "a", ()), request_id())
    for spec in (web(**run(privileged=True)), web("shop", **run(privileged=True))):
        with pytest.raises(PermissionDenied):
            await world.control.create_service(one_off_spec(world.store, spec, "b", ()), request_id())


@pytest.mark.parametrize(
    ("stack", "objects"),
    [
        ("shop_eu", {}),
        ("Shop", {}),
        ("shop", {"secrets": (SecretSpec("backup", data=b"x"),)}),
        ("shop", {"networks": (NetworkSpec("proxy2", {STACK: "shop"}),)}),
        ("tools", {"configs": (ConfigSpec("shop_conf", data=b"x"),)}),
    ],
)
async def test_release_stays_within_its_owner(world: ControlWorld, stack: str, objects: dict) -> None:
    await world.control.create_object(Secret(spec=SecretSpec("backup", data=b"old")), request_id())
    services, index = (WantedService(in_stack(web(f"{stack}_web"), stack)),), world.store.index
    with pytest.raises(PermissionDenied, match="team shop"):
        await world.control.submit_release(
            ReleaseRequest(stack, ReleaseOptions(revert="never"), services, **objects), b"1"
        )
    assert world.store.index == index


@pytest.mark.parametrize(
    "spec",
    [
        NetworkSpec("shop_2", subnets=(Subnet("10.9.0.0/24"),)),
        NetworkSpec("shop_2", ingress=True),
        NetworkSpec("shop_2", {STACK: "blog"}),
        NetworkSpec("other", {STACK: "shop"}),
        SecretSpec("shop_key", {"io.pyswarm.task": "a"}, b"x"),
        ConfigSpec("other", {STACK: "shop"}, b"x"),
        ImageSpec("shop_web", digest=DIGEST),
        ImageSpec("shop/web", {"pyswarm.cache-origin": f"nginx@{DIGEST}"}, DIGEST),
    ],
)
async def test_other_objects_keep_the_policy(world: ControlWorld, spec) -> None:
    kinds = {NetworkSpec: Network, SecretSpec: Secret, ConfigSpec: Config}
    if isinstance(spec, ImageSpec):
        creation = world.control.add_image(spec, "n")
    else:
        creation = world.control.create_object(kinds[type(spec)](spec=spec), request_id())
    with pytest.raises(PermissionDenied, match="policy of team shop"):
        await creation


async def test_labels_cannot_be_added_afterwards(world: ControlWorld) -> None:
    added = await world.control.add_image(ImageSpec("shop/web", digest=DIGEST), "n")
    with pytest.raises(PermissionDenied, match="cache-origin"):
        await world.control.tag_image(added.id, "", {"pyswarm.cache-origin": "nginx"})
    key = world.store.secret(await world.control.create_object(Secret(spec=SecretSpec("shop_key", data=b"x")), b"1"))
    with pytest.raises(PermissionDenied, match="stack 'blog'"):
        await world.control.update_secret_or_config(key.id, key.meta.version, SecretSpec("shop_key", {STACK: "blog"}))


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        (VolumeCommand(VolumeAction.RESTORE, "blog_data", new_name="shop_copy", target="a"), "same team"),
        (VolumeCommand(VolumeAction.RESTORE, "admins", new_name="shop_copy", target="a"), "same team"),
        (VolumeCommand(VolumeAction.RESTORE, "shop_data", new_name="shop_id", target="a"), "same team"),
        (VolumeCommand(VolumeAction.RESTORE, "shop_data", target="b"), "--allow backup:b"),
        (VolumeCommand(name="shop_data", labels={"pyswarm.volume.backup": "b every=1h"}), "--allow backup:b"),
        (VolumeCommand(name="own-id", labels={"pyswarm.volume.backup-mode": "live"}), "live"),
        (VolumeCommand(name="shop_data", labels={"pyswarm.volume.standby": "5m node=m"}), "node m"),
        (VolumeCommand(VolumeAction.MOVE, "shop_data", node="host-m"), "node host-m"),
    ],
)
async def test_volume_command_keeps_the_policy(world: ControlWorld, command: VolumeCommand, reason: str) -> None:
    await world.add_node("m", Role.MANAGER)
    await put_team(world, replace(SHOP, constraints=("node.role==worker",), allow=("backup:a",)))
    await world.change(lambda tx: tx.create(Volume("own-id", spec=VolumeSpec("shop_data"))))
    await world.change(lambda tx: tx.create(Volume("shop_id", spec=VolumeSpec("blog_data"))))
    with pytest.raises(PermissionDenied, match=reason):
        await world.control.command_volume(command)
    await world.control.command_volume(VolumeCommand(name="shop_data", labels={"pyswarm.volume.backup-mode": "stop"}))


async def test_settings_cannot_name_the_objects_of_a_team(world: ControlWorld) -> None:
    with pytest.raises(PermissionDenied, match="secret Shop_key belongs to team shop"):
        await world.control.create_object(BackupTarget(spec=BackupTargetSpec("a", url="/b", secret="Shop_key")), b"1")
    image = "pyswarm.invalid/shop/web"
    of_acme = (
        AcmeSettings(eab_secret="shop_key"),
        AcmeSettings(dns_secrets=("shop_key",)),
        AcmeSettings(dns_image=image),
    )
    for spec in (RouterSpec(image=image), *(RouterSpec(acme=acme) for acme in of_acme)):
        with pytest.raises(PermissionDenied, match="belongs to team shop"):
            await world.control.update_router(0, spec)


async def test_after_a_stricter_policy_a_service_can_only_be_corrected_or_scaled_down(world: ControlWorld) -> None:
    control = world.control
    await put_team(world, replace(SHOP, allow=("cap:SYS_ADMIN",)))
    key = await control.create_object(Secret(spec=SecretSpec("shop_key", data=b"x")), request_id())
    service = await control.create_service(
        web(replicas=3, cap_add=("SYS_ADMIN",), **secret("shop_key", key), **volume()), b"1"
    )
    await world.add_task("task", service)
    await world.change(lambda tx: tx.create(Volume("v", spec=VolumeSpec("shop_data"))))
    await put_team(world, SHOP)
    assert [item.message for item in await control.service_findings("shop_web") if item.code is Code.POLICY] == (
        violations(world.store, service.spec)
    )
    task, hook = service.spec.task, {"pyswarm.volume.backup-before": "id"}
    for call in (
        lambda: world.change_service(service, replicas=4),
        lambda: world.change_service(
            service, replicas=1, task=replace(task, container=replace(task.container, args=("sh",)))
        ),
        lambda: control.add_secret_or_config_version(Secret, "shop_key", b"y", request_id()),
        lambda: control.create_service(web("shop_side", labels={"pyswarm.sidecar-of": "shop_web"}), request_id()),
        lambda: control.create_service(web("shop_other", **volume(labels=hook)), request_id()),
        lambda: control.command_volume(VolumeCommand(name="shop_data", labels=hook)),
    ):
        with pytest.raises(PermissionDenied, match="cap:SYS_ADMIN"):
            await call()
    await world.change_service(service, replicas=1)
    corrected = await world.change_service(service, task=web().task)
    assert violations(world.store, corrected.spec) == []
    assert violations_of_task(world.store, world.store.task("task")), "the old task still runs"


async def test_sidecar_of_a_violating_task_stays_closed_after_their_services_are_removed(world: ControlWorld) -> None:
    main = Task("main", service_name="shop_web", spec=web(**bind("/")).task)
    sidecar = Task("side", service_name="shop_side", spec=web("shop_side").task, main=MainTask("main", ("volumes",)))
    await world.change(lambda tx: [tx.create(main), tx.create(sidecar)])
    assert "bind mount of /" in violations_of_task(world.store, sidecar)[0]
    await world.change(lambda tx: tx.delete(Task, "main"))
    assert "main task is gone" in violations_of_task(world.store, sidecar)[0]


def _dataclasses(hint) -> set[type]:
    if isinstance(hint, type) and is_dataclass(hint):
        hints = get_type_hints(hint, localns={"Any": object})
        return {hint}.union(*(_dataclasses(hints[field.name]) for field in fields(hint)))
    return set().union(*map(_dataclasses, get_args(hint)))


def test_every_field_is_classified_once() -> None:
    roots = (model.ServiceSpec, Route, NetworkSpec, SecretSpec, ConfigSpec, ImageSpec, VolumeCommand)
    kinds = set().union(*map(_dataclasses, roots)) - {Subnet}  # all subnets are refused
    assert kinds == FIELDS.keys()
    for kind in kinds:
        classified = " ".join(FIELDS[kind]).split()
        assert sorted(classified) == sorted(field.name for field in fields(kind)), kind
    assert len(SETTINGS) == len(fields(Route)), "each label of a route is one of its fields"


async def test_unknown_field_is_refused_unless_it_has_its_default(world: ControlWorld) -> None:
    @dataclass
    class Newer:
        power: bool = False

    rules = Rules(world.store, SHOP)
    assert (len(list(rules.of_fields(Newer()))), len(list(rules.of_fields(Newer(True))))) == (0, 1)


REFUSED_LABELS = """pyswarm.path. pyswarm.docker-socket pyswarm.stopped pyswarm.pins pyswarm.port-handover pyswarm.trial
    pyswarm.move-volumes pyswarm.former-heartbeat pyswarm.former-availability pyswarm.secret-reader pyswarm.executor
    pyswarm.cache-origin pyswarm.cache-access pyswarm.zone pyswarm.no-encrypt-networks pyswarm.take-port"""
"""A path's label is accepted only together with its bind mount."""


def test_every_label_of_the_reference_is_classified() -> None:
    text = (Path(__file__).parents[4] / "docs/reference/labels.md").read_text()
    found = {re.sub(r"NAME\.KEY|/PATH", "", label) for label in re.findall(r"`(pyswarm\.[\w./-]+)`", text)}
    allowed = {label.removesuffix("*") for labels in LABELS.values() for label in labels.split()}
    assert not allowed & set(REFUSED_LABELS.split())
    assert found - {"pyswarm.invalid/STACK/SERVICE"} == allowed | set(REFUSED_LABELS.split())
