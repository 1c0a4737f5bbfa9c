"""Names the changes of a service's spec by their keys in a compose file. This module does no I/O."""

import re
from collections.abc import Iterable, Iterator

from core.docker.images import is_cluster_image
from core.settings.labels import IMAGE
from pyswarm.client.inputs.families import FAMILIES
from pyswarm.common.spec_changes import FieldChange

_CONTAINER = "TaskTemplate.ContainerSpec."
_OF_CONTAINER = {
    "AddsImageFiles": "volumes",
    "Args": "command",
    "CapabilityAdd": "cap_add",
    "CapabilityDrop": "cap_drop",
    "Command": "entrypoint",
    "Configs": "configs",
    "DNSConfig.Nameservers": "dns",
    "DNSConfig.Options": "dns_opt",
    "DNSConfig.Search": "dns_search",
    "Dir": "working_dir",
    "Env": "environment",
    "Groups": "group_add",
    "Healthcheck.": "healthcheck.*",
    "Hosts": "extra_hosts",
    "Labels": "labels",
    "Mounts": "volumes",
    "OpenStdin": "stdin_open",
    "Privileges": "security_opt",
    "Privileges.CredentialSpec": "credential_spec",
    "ProjectFiles": "volumes",
    "RunOptions.": "*",
    "RunOptions.Blkio": "blkio_config.*",
    "RunOptions.DeviceRead": "blkio_config.device_read_*",
    "RunOptions.DeviceWrite": "blkio_config.device_write_*",
    "Secrets": "secrets",
    "Sysctls": "sysctls",
}
_KEYS = {
    _CONTAINER: "*",
    **{_CONTAINER + field: key for field, key in _OF_CONTAINER.items()},
    "DependsOn": "depends_on",
    "EndpointSpec.Mode": "deploy.endpoint_mode",
    "EndpointSpec.Ports": "ports",
    "Labels.": "deploy.labels",
    "Labels.pyswarm.": "",  # deployments derive many of these labels from other keys
    f"Labels.{IMAGE}": "",
    **{f"Labels.{family.prefix}": family.key for family in FAMILIES},
    "Mode.": "deploy.replicas",
    "RollbackConfig.": "deploy.rollback_config.*",
    "Route ": "x-routes",
    "TaskTemplate.LogDriver.Name": "logging.driver",
    "TaskTemplate.LogDriver.Options": "logging.options",
    "TaskTemplate.Networks": "networks",
    "TaskTemplate.Placement.": "deploy.placement.*",
    "TaskTemplate.Placement.MaxReplicas": "deploy.placement.max_replicas_per_node",
    "TaskTemplate.Resources.Limits.MemoryBytes": "mem_limit or deploy.resources.limits.memory",
    "TaskTemplate.Resources.Limits.NanoCPUs": "cpus or deploy.resources.limits.cpus",
    "TaskTemplate.Resources.Limits.Pids": "pids_limit or deploy.resources.limits.pids",
    "TaskTemplate.Resources.Reservations.GenericResources": "deploy.resources.reservations.generic_resources",
    "TaskTemplate.Resources.Reservations.MemoryBytes": "mem_reservation or deploy.resources.reservations.memory",
    "TaskTemplate.Resources.Reservations.NanoCPUs": "deploy.resources.reservations.cpus",
    "TaskTemplate.RestartPolicy.": "deploy.restart_policy.*",
    "TaskTemplate.RestartPolicy.Condition": "restart or deploy.restart_policy.condition",
    "UpdateConfig.": "deploy.update_config.*",
    "Volumes.": "volumes",
}
"""By the beginning of a field; the longest match counts. `*` stands for the rest of the field, in snake case."""
_BETWEEN_WORDS = re.compile("(?<=[a-z])(?=[A-Z])")


def compose_key(change: FieldChange) -> str:
    """Return the key below the service, such as `healthcheck.start_period`; empty if no single key sets the field."""
    if change.field == f"{_CONTAINER}Image" and is_cluster_image(str(change.after)):
        return "build or image"
    start = max(filter(change.field.startswith, _KEYS), key=len, default="")
    rest = _BETWEEN_WORDS.sub("_", change.field.removeprefix(start)).lower()
    return _KEYS.get(start, "").replace("*", rest)


def key_lines(changes: Iterable[FieldChange]) -> Iterator[str]:
    """Yield a line with the keys of the changes, if they have any."""
    if keys := dict.fromkeys(filter(None, map(compose_key, changes))):
        yield f"compose keys: {', '.join(keys)}"
