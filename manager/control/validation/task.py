"""Validation of a task's spec."""

import re
from ipaddress import IPv4Address

from core.errors import InvalidArgument
from core.model import Placement, RestartPolicy, TaskSpec
from manager.control.validation.checks import check_count, check_duration
from manager.control.validation.container import validate_container
from manager.control.validation.resources import validate_requirements
from manager.control.validation.run_options import validate_run_options
from manager.scheduler.constraint import parse_constraints

_MAX_ALIAS = 253
_ALIAS = re.compile(r"[-_A-Za-z0-9](?:[-_.A-Za-z0-9]*[-_A-Za-z0-9])?")


def validate_task_spec(spec: TaskSpec) -> None:
    if spec.runtime not in ("", "container"):
        raise InvalidArgument(f"TaskSpec: runtime {spec.runtime!r} is not supported: tasks are containers")
    validate_container(spec.container)
    if spec.resources is not None:
        validate_requirements(spec.resources)
    if spec.container.run_options is not None:
        validate_run_options(spec.container.run_options, spec)
    if spec.restart is not None:
        _validate_restart(spec.restart)
    if spec.placement is not None:
        _validate_placement(spec.placement)
    _validate_networks(spec)


def _validate_networks(spec: TaskSpec) -> None:
    if len(spec.node_networks) > 1:
        raise InvalidArgument("a service can use only one of the networks 'bridge' and 'host'")
    if spec.node_networks and spec.networks:
        raise InvalidArgument(f"a service in the network {spec.node_networks[0]!r} cannot use other networks")
    for network in spec.networks:
        try:
            IPv4Address(network.address or 0)
        except ValueError:
            raise InvalidArgument(f"invalid address {network.address!r}: write it like 10.0.1.53") from None
        for alias in network.aliases:
            if len(alias) > _MAX_ALIAS or not _ALIAS.fullmatch(alias):
                raise InvalidArgument(
                    f"network alias {alias!r} is not a host name: use letters, digits, '-', '_' and '.', without a dot "
                    "at either end"
                )


def _validate_restart(restart: RestartPolicy) -> None:
    check_duration("the restart delay", restart.delay)
    check_duration("the restart window", restart.window)
    check_count("the number of restart attempts", restart.max_attempts)


def _validate_placement(placement: Placement) -> None:
    parse_constraints(placement.constraints)
    check_count("the number of replicas per node", placement.max_replicas)
