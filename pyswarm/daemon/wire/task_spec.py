"""TaskTemplate: container, resources, restarts, placement and log driver of a service's tasks."""

from core.errors import InvalidArgument
from core.model import LogDriver, Placement, Platform, RestartCondition, RestartPolicy, TaskSpec
from pyswarm.common import api
from pyswarm.common.json_objects import omit_none, omit_zero
from pyswarm.daemon.wire.container import read_container, show_container
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import sorted_by_key
from pyswarm.daemon.wire.names import RESTART_CONDITIONS, api_name
from pyswarm.daemon.wire.network_references import read_networks, show_networks
from pyswarm.daemon.wire.resources import read_requirements, show_requirements

_RUNTIME = "container"


def read_task_spec(fields: Fields, service_networks: list[Fields]) -> TaskSpec:
    """Return the spec of a service's tasks, which connect to `service_networks`. Raises InvalidArgument."""
    container = fields.child("ContainerSpec")
    if container is None:
        raise InvalidArgument(f"{fields.name('ContainerSpec')} must be set: it defines the container of the tasks")
    if fields.text("Runtime") not in ("", _RUNTIME):
        raise InvalidArgument(f"{fields.name('Runtime')}: pyswarm runs containers only")
    node_networks, networks = read_networks(service_networks)
    return TaskSpec(
        container=read_container(container),
        resources=read_requirements(fields.child("Resources")),
        restart=_read_restart(fields.child("RestartPolicy")),
        placement=_read_placement(fields.child("Placement")),
        log_driver=read_log_driver(fields.child("LogDriver")),
        force_update=fields.integer("ForceUpdate"),
        node_networks=node_networks,
        networks=networks,
    )


def show_task_spec(spec: TaskSpec) -> api.TaskSpec:
    return {
        "ContainerSpec": show_container(spec.container),
        **omit_none(
            Resources=show_requirements(spec.resources) if spec.resources else None,
            RestartPolicy=_show_restart(spec.restart) if spec.restart else None,
            Placement=_show_placement(spec.placement) if spec.placement else None,
            LogDriver=show_log_driver(spec.log_driver) if spec.log_driver else None,
        ),
        **omit_zero(Networks=show_networks(spec)),
        "ForceUpdate": spec.force_update,
    }


def _read_restart(fields: Fields | None) -> RestartPolicy | None:
    if fields is None:
        return None
    return RestartPolicy(
        condition=fields.choice("Condition", RESTART_CONDITIONS, RestartCondition.ANY),
        delay=fields.maybe_integer("Delay"),
        max_attempts=fields.integer("MaxAttempts"),
        window=fields.maybe_integer("Window"),
    )


def _show_restart(policy: RestartPolicy) -> api.RestartPolicy:
    return {
        "Condition": api_name(policy.condition),
        **omit_none(Delay=policy.delay),
        "MaxAttempts": policy.max_attempts,
        **omit_none(Window=policy.window),
    }


def _read_placement(fields: Fields | None) -> Placement | None:
    if fields is None:
        return None
    return Placement(
        constraints=fields.texts("Constraints"),
        platforms=tuple(
            Platform(architecture=platform.text("Architecture"), os=platform.text("OS"))
            for platform in fields.children("Platforms")
        ),
        preferences=tuple(_read_preference(preference) for preference in fields.children("Preferences")),
        max_replicas=fields.integer("MaxReplicas"),
    )


def _show_placement(placement: Placement) -> api.Placement:
    return omit_zero(
        Constraints=list(placement.constraints),
        Preferences=[{"Spread": {"SpreadDescriptor": label}} for label in placement.preferences],
        MaxReplicas=placement.max_replicas,
        Platforms=[show_platform(platform) for platform in placement.platforms],
    )


def show_platform(platform: Platform) -> api.Platform:
    return omit_zero(Architecture=platform.architecture, OS=platform.os)


def _read_preference(fields: Fields) -> str:
    spread = fields.child("Spread")
    if spread is None:
        raise InvalidArgument(f"{fields.name('Spread')} must be set: there is no other kind of preference")
    return spread.text("SpreadDescriptor")


def read_log_driver(fields: Fields | None) -> LogDriver | None:
    if fields is None:
        return None
    return LogDriver(name=fields.text("Name"), options=fields.labels("Options"))


def show_log_driver(driver: LogDriver) -> api.Driver:
    return omit_zero(Name=driver.name, Options=sorted_by_key(driver.options))
