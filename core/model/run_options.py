"""Options of `docker run` that Docker's services lack. core.settings.run_options describes them."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Hook:
    """A command that runs in a task's container after its start or before its stop."""

    command: tuple[str, ...] = ()
    user: str = ""
    dir: str = ""
    env: tuple[str, ...] = ()
    privileged: bool = False


@dataclass(frozen=True, slots=True)
class RunOptions:
    """The items of lists have the syntax of `docker run`. An empty field means the Docker Engine's default."""

    privileged: bool = False
    devices: tuple[str, ...] = ()
    device_cgroup_rules: tuple[str, ...] = ()
    gpus: tuple[str, ...] = ()
    security_opt: tuple[str, ...] = ()
    pid: str = ""
    ipc: str = ""
    uts: str = ""
    userns_mode: str = ""
    cgroup: str = ""
    cgroup_parent: str = ""
    runtime: str = ""
    platform: str = ""
    pull_policy: str = ""
    domainname: str = ""
    annotations: tuple[str, ...] = ()
    storage_opt: tuple[str, ...] = ()
    tmpfs: tuple[str, ...] = ()
    shm_size: int = 0
    memswap_limit: int = 0
    mem_swappiness: int = 0
    oom_kill_disable: bool = False
    cpuset: str = ""
    cpu_shares: int = 0
    cpu_period: int = 0
    cpu_quota: int = 0
    cpu_rt_period: int = 0
    cpu_rt_runtime: int = 0
    blkio_weight: int = 0
    blkio_weight_device: tuple[str, ...] = ()
    device_read_bps: tuple[str, ...] = ()
    device_write_bps: tuple[str, ...] = ()
    device_read_iops: tuple[str, ...] = ()
    device_write_iops: tuple[str, ...] = ()
    post_start: tuple[Hook, ...] = ()
    pre_stop: tuple[Hook, ...] = ()
