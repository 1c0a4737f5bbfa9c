"""The tables of the teams' policy: which fields, labels and values a team may use. What they lack is refused."""

from typing import NamedTuple

from core import model
from core.model.routes import Route
from core.settings import (
    autoscale,
    canary,
    cron,
    outliers,
    quorum,
    ready,
    sidecars,
    smoke_tests,
    updates,
    volumes,
    zones,
)
from core.settings.label_families import AnyFamily


class Fields(NamedTuple):
    """The names of a dataclass's fields, separated by spaces."""

    free: str = ""
    """May have any value. The fields of a nested dataclass have their own row."""
    checked: str = ""
    """Have a rule in `team_rules.py`."""
    refused: str = ""
    """Must keep their defaults."""


FIELDS: dict[type, Fields] = {
    model.ServiceSpec: Fields(
        "task replicas total_completions max_concurrent update rollback endpoint networks_outside_task depends_on",
        "name labels mode",
    ),
    # The leader overwrites `service_labels`, and the validation refuses other runtimes.
    model.TaskSpec: Fields(
        "container resources restart placement force_update runtime log_driver service_labels", "node_networks networks"
    ),
    model.ContainerSpec: Fields(
        "command args hostname env dir user stop_signal mounts init isolation groups tty open_stdin "
        "read_only hosts dns health_check secrets configs cap_drop ulimits privileges run_options registry_auth",
        "image labels sysctls cap_add oom_score_adj stop_grace_period",
    ),
    model.RunOptions: Fields(
        "platform pull_policy shm_size post_start pre_stop domainname mem_swappiness cpuset",
        "devices gpus security_opt tmpfs ipc cgroup memswap_limit cpu_shares cpu_period cpu_quota",
        "privileged device_cgroup_rules pid uts userns_mode cgroup_parent runtime annotations storage_opt "
        "oom_kill_disable cpu_rt_period cpu_rt_runtime blkio_weight blkio_weight_device device_read_bps "
        "device_write_bps device_read_iops device_write_iops",
    ),
    model.Hook: Fields("command user dir env", refused="privileged"),
    model.Privileges: Fields("selinux no_new_privileges", "seccomp apparmor", "seccomp_profile"),
    model.SELinuxContext: Fields(refused="disable user role type level"),
    model.Mount: Fields("consistency bind volume tmpfs project_path", "target type source read_only files"),
    model.BindOptions: Fields("non_recursive create_mountpoint", "propagation selinux"),
    model.VolumeOptions: Fields("no_copy subpath", "labels driver", "driver_options"),
    model.TmpfsOptions: Fields("size_bytes mode", "options"),
    model.HealthCheck: Fields("test interval timeout start_period start_interval retries"),
    model.DNSConfig: Fields("nameservers search options"),
    model.Ulimit: Fields("soft hard", "name"),
    # `check_references` refuses an id that belongs to another name.
    model.SecretReference: Fields("secret_id file", "secret_name"),
    model.ConfigReference: Fields("config_id file", "config_name"),
    model.FileTarget: Fields("uid gid mode", "name"),
    model.ResourceRequirements: Fields("limits reservations memory_swappiness", "swap_bytes"),
    model.Resources: Fields("nano_cpus memory_bytes pids", "generic"),
    model.GenericResource: Fields("kind id value"),
    model.RestartPolicy: Fields("condition delay max_attempts window"),
    model.Placement: Fields("constraints platforms preferences max_replicas"),
    model.Platform: Fields("architecture os"),
    model.LogDriver: Fields(checked="name options"),
    model.NetworkReference: Fields("aliases", "network_id address", "driver_options"),
    model.UpdateConfig: Fields("parallelism delay failure_action monitor max_failure_ratio order"),
    model.EndpointSpec: Fields("mode ports"),
    model.PortConfig: Fields("name protocol target_port publish_mode host_ip", "published_port"),
    model.ServiceDependency: Fields("condition required", "service"),
    Route: Fields(
        "path port protocol sticky allow idempotent check strip headers compress hold rate",
        "host redirects tls password page",
    ),
    model.NetworkSpec: Fields(
        "driver internal attachable ipv6 ipam_driver", "name labels options", "ingress ipam_options subnets"
    ),
    # A template reads only the secrets, configs and variables of its own task.
    model.SecretSpec: Fields("data templating", "name labels"),
    model.ConfigSpec: Fields("data templating", "name labels"),
    model.ImageSpec: Fields("digest blobs platforms", "name labels"),
    model.Blob: Fields("digest size media_type"),
    model.VolumeCommand: Fields(
        "action copy_id removed_labels snapshot node_is_off force alone replaces", "name new_name node labels target"
    ),
}


def _labels_of(*families: AnyFamily) -> str:
    return " ".join(row.label for family in families for row in family.settings.values())


RESERVED_LABELS = ("pyswarm.", "io.pyswarm.", "com.docker.swarm.", "traefik.")
"""A label that begins like this, in any case, must be in LABELS. Traefik's labels would bypass the team's domains."""
LABELS = {
    "service": _labels_of(
        autoscale.FAMILY,
        canary.FAMILY,
        cron.FAMILY,
        outliers.FAMILY,
        quorum.FAMILY,
        ready.FAMILY,
        sidecars.FAMILY,
        smoke_tests.FAMILY,
        updates.FAMILY,
        zones.FAMILY,
    )
    + " pyswarm.route.* pyswarm.ordered pyswarm.proxy-protocol pyswarm.shared-paths"
    + " pyswarm.one-off pyswarm.one-off-stack pyswarm.one-off-terminal",
    "container": "",
    "volume": _labels_of(volumes.FAMILY)
    + " pyswarm.project-path pyswarm.single-file pyswarm.first-content pyswarm.first-files",
    "network": "",
    "secret": "pyswarm.copy-of",
    "config": "pyswarm.copy-of",
    "image": "pyswarm.build-arguments pyswarm.build-inputs pyswarm.image-id pyswarm.project-path",
}

VALUES = {
    # Docker's defaults, without NET_RAW, which lets a container forge the packets of others.
    "cap_add": "CHOWN DAC_OVERRIDE FSETID FOWNER MKNOD SETGID SETUID SETFCAP SETPCAP NET_BIND_SERVICE SYS_CHROOT KILL "
    "AUDIT_WRITE",
    "security_opt": "no-new-privileges no-new-privileges=true no-new-privileges=false",
    "ipc": "private shareable none",
    "cgroup": "private",
    "seccomp": "default",
    "apparmor": "default",
    "sysctls": "net.core.somaxconn net.ipv4.ip_local_port_range net.ipv4.ip_unprivileged_port_start "
    "net.ipv4.ping_group_range net.ipv4.tcp_syncookies net.ipv4.tcp_fin_timeout net.ipv4.tcp_tw_reuse "
    "net.ipv4.tcp_keepalive_time net.ipv4.tcp_keepalive_intvl net.ipv4.tcp_keepalive_probes "
    "net.ipv6.conf.all.disable_ipv6",
    "ulimits": "core cpu data fsize locks memlock nofile nproc rss stack",
    "log driver": "json-file local none",
    "log option": "max-size max-file compress labels labels-regex env env-regex tag mode max-buffer-size",
    "tmpfs option": "ro rw exec noexec suid nosuid nodev atime noatime relatime size mode uid gid nr_inodes",
    "propagation": "private rprivate",
    "volume driver": "local",
    "network option": "encrypted com.docker.network.driver.mtu",
}
"""The values that a team may use, besides the empty one."""
HOST_FILES = ("/etc/localtime", "/etc/timezone")
"""Every team may mount these files read-only."""
