"""The types that describe a service's containers. Durations are nanoseconds, sizes are bytes."""

from dataclasses import dataclass, field

from core.clock import SECOND
from core.model.run_options import RunOptions
from core.model.states import MountType

HEALTH_INTERVAL = 30 * SECOND
HEALTH_RETRIES = 3
"""The Docker Engine's defaults for a health check."""


@dataclass(frozen=True, slots=True)
class BindOptions:
    propagation: str = ""
    non_recursive: bool = False
    create_mountpoint: bool = False
    selinux: str = field(default="", metadata={"pyswarm_only": True})
    """Relabels the source: `z` for all containers, `Z` for this container only."""


@dataclass(frozen=True, slots=True)
class VolumeOptions:
    no_copy: bool = False
    labels: frozendict[str, str] = frozendict()
    driver: str = ""
    driver_options: frozendict[str, str] = frozendict()
    subpath: str = ""
    """Empty for the whole volume."""


@dataclass(frozen=True, slots=True)
class TmpfsOptions:
    size_bytes: int = 0
    mode: int = 0
    options: tuple[str, ...] = ()
    """Options of mount(8): `KEY` or `KEY=VALUE`."""


@dataclass(frozen=True, slots=True)
class Mount:
    type: MountType = MountType.VOLUME
    source: str = ""
    target: str = ""
    read_only: bool = False
    consistency: str = ""
    bind: BindOptions | None = None
    volume: VolumeOptions | None = None
    tmpfs: TmpfsOptions | None = None
    project_path: str = field(default="", metadata={"pyswarm_only": True})
    """The path as the compose file wrote it, such as `./html`."""
    files: str = field(default="", metadata={"pyswarm_only": True})
    """The stored archive with the project's files, `pyswarm.invalid/NAME@DIGEST`: the content of a bind mount, or the
    first content of a volume."""


@dataclass(frozen=True, slots=True)
class HealthCheck:
    """If a field is 0 or empty, the image's value is used."""

    test: tuple[str, ...] = ()
    """`("NONE",)` disables the image's health check."""
    interval: int = 0
    timeout: int = 0
    start_period: int = 0
    start_interval: int = 0
    retries: int = 0


@dataclass(frozen=True, slots=True)
class DNSConfig:
    nameservers: tuple[str, ...] = ()
    search: tuple[str, ...] = ()
    options: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Ulimit:
    name: str = ""
    soft: int = 0
    hard: int = 0


@dataclass(frozen=True, slots=True)
class FileTarget:
    name: str = ""
    """A relative path starts at /run/secrets for secrets and at / for configs."""
    uid: str = "0"
    gid: str = "0"
    mode: int = 0o444


@dataclass(frozen=True, slots=True)
class SecretReference:
    secret_id: str = ""
    secret_name: str = ""
    file: FileTarget = field(default_factory=FileTarget)


@dataclass(frozen=True, slots=True)
class ConfigReference:
    config_id: str = ""
    config_name: str = ""
    file: FileTarget = field(default_factory=FileTarget)


@dataclass(frozen=True, slots=True)
class SELinuxContext:
    """An empty field means the Docker Engine's default."""

    disable: bool = False
    user: str = ""
    role: str = ""
    type: str = ""
    level: str = ""


@dataclass(frozen=True, slots=True)
class Privileges:
    selinux: SELinuxContext | None = None
    seccomp: str = ""
    """`default`, `unconfined` or `custom`; empty means `default`."""
    seccomp_profile: bytes = b""
    """JSON, for `custom`."""
    apparmor: str = ""
    """`default` or `disabled`; empty means `default`."""
    no_new_privileges: bool = False


@dataclass(frozen=True, slots=True)
class ContainerSpec:
    image: str = ""
    labels: frozendict[str, str] = frozendict()
    command: tuple[str, ...] = ()
    """Replaces the image's entry point. `("",)` only removes it."""
    args: tuple[str, ...] = ()
    """Replaces the image's command."""
    hostname: str = ""
    env: tuple[str, ...] = ()
    dir: str = ""
    user: str = ""
    stop_signal: str = ""
    stop_grace_period: int | None = None
    mounts: tuple[Mount, ...] = ()
    init: bool | None = None
    isolation: str = ""
    groups: tuple[str, ...] = ()
    tty: bool = False
    open_stdin: bool = False
    read_only: bool = False
    hosts: tuple[str, ...] = ()
    """Lines of /etc/hosts: `ADDRESS NAME [NAME...]`."""
    dns: DNSConfig | None = None
    health_check: HealthCheck | None = None
    secrets: tuple[SecretReference, ...] = ()
    configs: tuple[ConfigReference, ...] = ()
    sysctls: frozendict[str, str] = frozendict()
    cap_add: tuple[str, ...] = ()
    cap_drop: tuple[str, ...] = ()
    ulimits: tuple[Ulimit, ...] = ()
    oom_score_adj: int = 0
    privileges: Privileges | None = None
    run_options: RunOptions | None = field(default=None, metadata={"pyswarm_only": True})
    registry_auth: str = field(default="", repr=False, compare=False)
    """Docker's X-Registry-Auth header for pulling the image. API responses never contain it. Only nodes that run a task
    of the service receive it. Comparisons ignore it, because a new login is no new version of a service."""
