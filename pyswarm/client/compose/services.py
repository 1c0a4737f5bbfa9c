"""Converts the services of a stack to the bodies that `docker stack deploy` would send."""

import re
from collections.abc import Mapping

from core.docker.images import is_image_name
from core.settings.labels import COMPOSE_SERVICE, IMAGE
from core.settings.sidecars import SHARES, SIDECAR_OF
from pyswarm.client.compose.builds import built_name
from pyswarm.client.compose.families import family_labels, is_smoke_test
from pyswarm.client.compose.load import Stack
from pyswarm.client.compose.mounts import mounts
from pyswarm.client.compose.names import labelled, object_name, scoped, service_name, undefined
from pyswarm.client.compose.networks import attachments, is_on_host_network
from pyswarm.client.compose.ports import host_address
from pyswarm.client.compose.routes import labels_with_routes
from pyswarm.client.compose.run_options import NO_NEW_PRIVILEGES, run_options
from pyswarm.client.compose.section import Section
from pyswarm.client.compose.sidecars import stated_mode, stated_replicas
from pyswarm.client.compose.start_order import COMPLETED, dependencies, is_awaited
from pyswarm.client.formatting import tagged_image_name
from pyswarm.client.inputs.families import AUTOSCALE, CRON, FAMILIES, SIDECAR
from pyswarm.client.stopping import mode_of
from pyswarm.common import api
from pyswarm.common.json_objects import omit_none, omit_zero
from pyswarm.common.references import NAME_KEY, new_reference

_RESTART = re.compile(r"(no|none|any|always|unless-stopped|on-failure)(?::([0-9]+))?")
_CONDITIONS = {"always": "any", "unless-stopped": "any", "no": "none"}
"""Compose accepts these words and those of the cluster, both in `restart` and in `restart_policy`."""
_READABLE_BY_ALL = 0o444


def service_body(stack: Stack, name: str, key: str) -> api.ServiceSpec:
    """Return the body for the service `key` of the stack `name`.

    The body refers to secrets and configs by name. The caller adds their ids.
    """
    service = Section(stack.services[key], f"services.{key}")
    deploy = service.section("deploy")
    image = service.text("image") or (built_name(name, key) if "build" in service else "")
    if not image:
        service.fail("", "the service has no image: add `image:` or `build:`")
    if not is_image_name(tagged_image_name(image)):
        service.fail("image", f"invalid image {image!r}: write it like nginx:1.27 or registry.example:5000/team/web:2")
    _check_dependencies(service, stack, key)
    template: api.TaskSpec = omit_none(
        ContainerSpec=_container(service, stack, name, key, image),
        Resources=_resources(service, deploy),
        RestartPolicy=_restart_policy(service, deploy, must_end=is_awaited(key, stack.services, COMPLETED)),
        Placement=_placement(deploy.section("placement")),
        Networks=attachments(service, stack, name, key),
        LogDriver=_log_driver(service),
    )
    return omit_none(
        Name=service_name(name, key),
        Labels=labelled(name, _labels(service, stack, name, key)) | {IMAGE: image},
        TaskTemplate=template,
        Mode=_mode(service, stack, key),
        UpdateConfig=_update_config(deploy, "update_config"),
        RollbackConfig=_update_config(deploy, "rollback_config"),
        DependsOn=dependencies(service, stack.services, name),
        EndpointSpec=_endpoint(service, stack),
    )


def _labels(service: Section, stack: Stack, name: str, key: str) -> dict[str, str]:
    labels = labels_with_routes(service, stack.secrets, stack.configs, name)
    for family in FAMILIES:
        if family is not SIDECAR:  # other keys make sidecars too
            labels |= family_labels(service, family)
    if attached := stack.sidecars.get(key):
        own = {SIDECAR_OF: service_name(name, attached.main), SHARES: ",".join(sorted(attached.shares))}
        # Labels that say the same stay as they are written, so that `docker stack deploy` sends the same spec.
        if SIDECAR.read(labelled(name, labels)) != SIDECAR.read(labelled(name, own)):
            labels |= omit_zero(**own)
    return labels


def _check_dependencies(service: Section, stack: Stack, key: str) -> None:
    """Raise StackError if the service waits for a cron job. A sidecar may wait for its own main task."""
    awaited = service.section("depends_on")
    attached = stack.sidecars.get(key)
    for other in awaited.table.keys() & stack.services.keys() - {attached and attached.main}:
        if family_labels(Section(stack.services[other], f"services.{other}"), CRON):
            awaited.fail(other, f"{other} is a cron job, which a deployment does not run: remove the dependency")


def _container(service: Section, stack: Stack, name: str, key: str, image: str) -> api.ContainerSpec:
    added, dropped = _capabilities(service)
    # Nodes derive this label from the service's name, unless that name had to be changed.
    in_file = {} if service_name(name, key) == scoped(name, key) else {COMPOSE_SERVICE: key}
    container: api.ContainerSpec = omit_zero(
        Image=tagged_image_name(image),
        Labels=labelled(name, in_file | service.mapping("labels")),
        Command=[""] if service.table.get("entrypoint") == [] else service.texts("entrypoint"),
        Args=service.texts("command"),
        Hostname=service.text("hostname"),
        Env=_environment(service),
        Dir=service.text("working_dir"),
        User=service.text("user"),
        Groups=service.texts("group_add"),
        StopSignal=service.text("stop_signal"),
        Mounts=mounts(service, stack, name),
        Isolation=service.text("isolation"),
        TTY=service.flag("tty"),
        OpenStdin=service.flag("stdin_open"),
        ReadOnly=service.flag("read_only"),
        Hosts=[" ".join(reversed(host.split(":", 1))) for host in service.texts("extra_hosts") if ":" in host],
        DNSConfig=_dns(service),
        Healthcheck=_health_check(service),
        Secrets=_references(service, stack, name, "secrets"),
        Configs=_references(service, stack, name, "configs"),
        Sysctls=service.mapping("sysctls"),
        # Docker's command also sends this field. Without it, pyswarm would change the specs of services that
        # Docker's command has created, and restart their tasks.
        Privileges={"NoNewPrivileges": not NO_NEW_PRIVILEGES.isdisjoint(service.texts("security_opt"))},
        CapabilityAdd=added,
        CapabilityDrop=dropped,
        Ulimits=_ulimits(service.section("ulimits")),
        OomScoreAdj=service.whole("oom_score_adj"),
        RunOptions=run_options(service, stack).options,
    )
    return {**container, **omit_none(Init=service.flag("init"), StopGracePeriod=service.duration("stop_grace_period"))}


def _environment(service: Section) -> list[str]:
    variables: Mapping[str, str | None] = service.table.get("environment") or {}
    return sorted(key if value is None else f"{key}={value}" for key, value in variables.items())


def _capabilities(service: Section) -> tuple[list[str], list[str]]:
    """Return the capabilities to add and the capabilities to drop. `cap_add` overrides `cap_drop`."""

    def names(key: str) -> set[str]:
        found = {text.strip().upper() for text in service.texts(key)}
        return {"ALL"} if "ALL" in found else {text if text.startswith("CAP_") else f"CAP_{text}" for text in found}

    added = names("cap_add")
    return sorted(added), sorted(names("cap_drop") - added)


def _dns(service: Section) -> api.DNSConfig:
    return omit_zero(
        Nameservers=service.texts("dns"), Search=service.texts("dns_search"), Options=service.texts("dns_opt")
    )


def _health_check(service: Section) -> api.Healthcheck:
    if is_smoke_test(service):  # it may have the image or the settings of a server
        return {"Test": ["NONE"]}
    if "healthcheck" not in service:
        return {}
    check = service.section("healthcheck")
    if check.flag("disable"):
        if "test" in check:
            check.fail("disable", "a disabled health check cannot have a test")
        return {"Test": ["NONE"]}
    return {
        "Test": check.texts("test"),
        **omit_zero(
            Interval=check.duration("interval"),
            Timeout=check.duration("timeout"),
            StartPeriod=check.duration("start_period"),
            StartInterval=check.duration("start_interval"),
            Retries=check.whole("retries"),
        ),
    }


def _ulimits(limits: Section) -> list[api.Ulimit]:
    found = [(name, limits.section(name)) for name in sorted(limits.table)]
    return [{"Name": name, "Soft": limit.whole("soft") or 0, "Hard": limit.whole("hard") or 0} for name, limit in found]


def _references(service: Section, stack: Stack, name: str, kind: str) -> list[api.Reference]:
    name_key, definitions = NAME_KEY[kind.removesuffix("s")], getattr(stack, kind)
    found = []
    for reference in service.sections(kind):
        source = reference.text("source")
        if source not in definitions:
            reference.fail("", undefined(source, kind, definitions))
        file: api.FileTarget = {
            "Name": reference.text("target") or source,
            "UID": reference.text("uid") or "0",
            "GID": reference.text("gid") or "0",
            "Mode": _READABLE_BY_ALL if (mode := reference.file_mode("mode")) is None else mode,
        }
        in_cluster = object_name(name, source, Section(definitions[source], f"{kind}.{source}"))
        found.append(new_reference(kind.removesuffix("s"), in_cluster, file))
    return sorted(found, key=lambda item: item[name_key])


def _resources(service: Section, deploy: Section) -> api.Requirements:
    resources = deploy.section("resources")
    limits, reservations = resources.section("limits"), resources.section("reservations")
    limit: api.Resources = omit_zero(
        NanoCPUs=limits.cpus("cpus") or service.cpus("cpus"),
        MemoryBytes=limits.size("memory") or service.size("mem_limit"),
        Pids=max(0, limits.whole("pids") or service.whole("pids_limit") or 0),  # -1 is unlimited too
    )
    reservation: api.Resources = omit_zero(
        NanoCPUs=reservations.cpus("cpus"),
        MemoryBytes=reservations.size("memory") or service.size("mem_reservation"),
        GenericResources=[
            {"DiscreteResourceSpec": {"Kind": item.text("kind"), "Value": item.whole("value") or 0}}
            for resource in reservations.sections("generic_resources")
            for item in [resource.section("discrete_resource_spec")]
        ],
    )
    return omit_none(
        Limits=limit if limit or "limits" in resources else None,
        Reservations=reservation if reservation or "reservations" in resources else None,
    )


def _restart_policy(service: Section, deploy: Section, must_end: bool) -> api.RestartPolicy | None:
    """Return None for the default, which restarts all tasks that end.

    If `must_end` is true, other services wait until this service has completed. In this case, a service that sets no
    restart policy restarts only failed tasks.
    """
    if is_smoke_test(service):
        return {"Condition": "none"}
    if "restart_policy" in deploy:
        policy = deploy.section("restart_policy")
        condition = policy.text("condition")
        return omit_none(
            Condition=_CONDITIONS.get(condition, condition) or None,
            Delay=policy.duration("delay"),
            MaxAttempts=policy.whole("max_attempts"),
            Window=policy.duration("window"),
        )
    if not (text := service.text("restart")):
        return {"Condition": "on-failure"} if must_end else None
    match = _RESTART.fullmatch(text)
    if match is None:
        service.fail("restart", f"must be no, always, unless-stopped or on-failure, not {text!r}")
    attempts: api.RestartPolicy = {"MaxAttempts": int(match[2] or 0)} if match[1] == "on-failure" else {}
    return {"Condition": _CONDITIONS.get(match[1], match[1]), **attempts}


def _placement(placement: Section) -> api.Placement:
    return omit_zero(
        Constraints=placement.texts("constraints"),
        Preferences=[
            {"Spread": {"SpreadDescriptor": item.text("spread")}} for item in placement.sections("preferences")
        ],
        MaxReplicas=placement.whole("max_replicas_per_node"),
    )


def _log_driver(service: Section) -> api.Driver | None:
    if "logging" not in service:
        return None
    logging = service.section("logging")
    return omit_zero(Name=logging.text("driver"), Options=logging.mapping("options"))


def _mode(service: Section, stack: Stack, key: str) -> api.Mode:
    """Return the service's mode. A sidecar has the mode of its main service, but no number of its own."""
    if attached := stack.sidecars.get(key):
        main = Section(stack.services[attached.main], f"services.{attached.main}")
        own = _mode(main, stack, attached.main)
        own[mode_of(own)] = {}
        return own
    deploy = service.section("deploy")
    mode = stated_mode(service) or "replicated"
    replicas = stated_replicas(service)
    _check_mode_of_workload(service, mode)
    if mode in ("global", "global-job"):
        if replicas is not None:
            deploy.fail("replicas", f"a service with the mode {mode} has one task on each node: remove `replicas`")
        return {"Global": {}} if mode == "global" else {"GlobalJob": {}}
    if mode == "replicated-job":
        if replicas == 0 and family_labels(service, CRON):
            problem = "the runs would start no task: remove this key; to stop the schedule, set `paused`"
            if "replicas" in deploy:
                deploy.fail("replicas", problem)
            service.fail("scale", problem)
        return {"ReplicatedJob": omit_none(MaxConcurrent=replicas, TotalCompletions=replicas)}
    if mode != "replicated":
        deploy.fail("mode", f"must be replicated, global, replicated-job or global-job, not {mode!r}")
    return {"Replicated": omit_none(Replicas=replicas)}


def _check_mode_of_workload(service: Section, mode: str) -> None:
    """Raise StackError if the service has a schedule or an autoscaler that its mode does not allow."""
    deploy = service.section("deploy")
    if mode in ("replicated", "global") and family_labels(service, CRON):
        deploy.fail("mode", "only a job can have a schedule: write replicated-job or global-job, or remove this key")
    if mode != "replicated" and family_labels(service, AUTOSCALE):
        where = AUTOSCALE.key if AUTOSCALE.key in service else "deploy"
        service.fail(where, f"only a replicated service can be autoscaled, and this one has the mode {mode}")


def _update_config(deploy: Section, key: str) -> api.UpdateConfig | None:
    if key not in deploy:
        return None
    config = deploy.section(key)
    parallelism = config.whole("parallelism")
    return {
        "Parallelism": 1 if parallelism is None else parallelism,
        **omit_zero(
            Delay=config.duration("delay"),
            FailureAction=config.text("failure_action"),
            Monitor=config.duration("monitor"),
            MaxFailureRatio=config.number("max_failure_ratio"),
            Order=config.text("order"),
        ),
    }


def _endpoint(service: Section, stack: Stack) -> api.EndpointSpec:
    ports: list[api.Port] = [
        omit_zero(
            Name=port.text("name"),
            Protocol=port.text("protocol").lower(),
            TargetPort=port.whole("target"),
            PublishedPort=port.whole("published"),
            PublishMode=port.text("mode"),
            HostIP=host_address(port, service, stack),
        )
        for port in service.sections("ports")
        if not is_on_host_network(service, stack)
    ]
    ports.sort(key=lambda port: port.get("PublishedPort", 0))
    return omit_zero(Mode=service.section("deploy").text("endpoint_mode").lower(), Ports=ports)
