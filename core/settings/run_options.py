"""The table of the options of `docker run` that Docker's services lack, and the syntax of their values.

An option has the same name in core.model.RunOptions and in compose files. The API, the flags and the output of commands
are derived from this table.
"""

import csv
import re
from enum import Enum, auto
from typing import NamedTuple

from core.clock import SECOND
from core.errors import InvalidArgument
lazy from core.model import RunOptions

GPU, CDI = "gpu", "cdi"
"""Values of `NodeDescription.engine_features`. The others are from `runtime_feature` and `device_feature`."""
CDI_LIST = "cdi list"
"""The feature of a node that also reports each of its CDI devices."""
ALWAYS, NEVER = "always", "never"
"""Pull policies. The third kind is an interval, such as `every_12h`."""

_DEVICE = "cdi device "
_CDI_NAME = r"[A-Za-z][\w.-]*/[\w.-]+=[\w.:-]+"
_PATH = r"/[^:]*"
_PERMISSIONS = "[rwm]{1,3}"
_PAIR = r"[^=]+=.*"
_UNITS = {"w": 7 * 86400, "d": 86400, "h": 3600, "m": 60, "s": 1}


class Kind(Enum):
    FLAG = auto()
    NUMBER = auto()
    SIZE = auto()
    TEXT = auto()
    TEXTS = auto()
    HOOKS = auto()


class Option(NamedTuple):
    name: str
    flag: str
    kind: Kind
    help: str
    example: str = ""
    pattern: str = ".+"
    """Matches each valid text."""
    key: str = ".*"
    """Matches the beginning of a list's item by which a new item replaces it."""
    low: int = 0
    high: int = 2**63 - 1
    right: str = ""
    """Matches the values that weaken the isolation of containers."""

    @property
    def field(self) -> str:
        """The name in the API, such as `ShmSize`."""
        return self.name.title().replace("_", "")

    def key_of(self, item: str) -> str:
        found = re.match(self.key, item, re.DOTALL)
        return found[0] if found else item

    def check(self, value: str | int) -> None:
        """Raise InvalidArgument if a number, a text or an item of a list is invalid."""
        if isinstance(value, int):
            if not self.low <= value <= self.high:
                limits = f"from {self.low} to {self.high}" if self.high < 2**63 - 1 else f"at least {self.low}"
                raise InvalidArgument(f"{self.name} must be {limits}, not {value}")
        elif "\0" in value or not re.fullmatch(self.pattern, value, re.DOTALL | re.ASCII):
            raise InvalidArgument(f"invalid value {value[:100]!r} for {self.name}: write it like {self.example}")
        elif self.name == "gpus":
            parse_gpus(value)


def _namespace(name: str, flag: str, what: str, *modes: str) -> Option:
    return Option(name, flag, Kind.TEXT, f"{what} namespace", " or ".join(modes), "|".join(modes), right="host")


def _per_device(name: str, help: str, number: int) -> Option:
    flag = name.replace("_", "-")
    return Option(name, flag, Kind.TEXTS, help, f"/dev/sda:{number}", rf"{_PATH}:\d{{1,18}}", _PATH)


OPTIONS = (
    Option("privileged", "privileged", Kind.FLAG, "Give the containers all capabilities and devices", right=".*"),
    Option(
        "devices",
        "device",
        Kind.TEXTS,
        "Device of the node, or CDI name",
        "/dev/ttyUSB0:/dev/zigbee:rw",
        f"{_PATH}(:{_PATH})?(:{_PERMISSIONS})?|{_CDI_NAME}",
        right=".*",
    ),
    Option(
        "device_cgroup_rules",
        "device-cgroup-rule",
        Kind.TEXTS,
        "Rule that allows devices",
        "'c 188:* rwm'",
        rf"[acb] (\d+|\*):(\d+|\*) {_PERMISSIONS}",
        right=".*",
    ),
    Option("gpus", "gpus", Kind.TEXTS, "Request for GPUs", "all, 2 or driver=nvidia,device=0", right=".*"),
    Option(
        "security_opt",
        "security-opt",
        Kind.TEXTS,
        "Security option",
        "apparmor=PROFILE, seccomp=FILE, label=disable or no-new-privileges",
        r"(no-new-privileges|writable-cgroups)(=(true|false))?|systempaths=unconfined|apparmor=.+"
        r"|seccomp=(unconfined|builtin|\{.*\})|label=(disable|nested|(user|role|type|level|filetype):.+)",
        "apparmor|seccomp|no-new-privileges",
        right="(?!no-new-privileges).*",
    ),
    _namespace("pid", "pid", "PID", "host"),
    _namespace("ipc", "ipc", "IPC", "host", "private", "shareable", "none"),
    _namespace("uts", "uts", "UTS", "host"),
    _namespace("userns_mode", "userns", "User", "host"),
    _namespace("cgroup", "cgroupns", "Cgroup", "host", "private"),
    Option("cgroup_parent", "cgroup-parent", Kind.TEXT, "Parent cgroup", "apps.slice"),
    Option("runtime", "runtime", Kind.TEXT, "Container runtime", "nvidia", r"[\w.-]+", right="(?!runc$).*"),
    Option("platform", "platform", Kind.TEXT, "Platform of the image", "linux/amd64", r"[\w-]+(/[\w.-]+){0,2}"),
    Option(
        "pull_policy",
        "pull",
        Kind.TEXT,
        "When nodes pull an image that has no digest",
        "always, never or every_12h",
        rf"{ALWAYS}|{NEVER}|every_(\d{{1,9}}[wdhms])+",
    ),
    Option("domainname", "domainname", Kind.TEXT, "NIS domain name", "example.com", r"[^\x00-\x20]{1,64}"),
    Option("annotations", "annotation", Kind.TEXTS, "Annotation for the runtime", "key=value", _PAIR, "[^=]*"),
    Option("storage_opt", "storage-opt", Kind.TEXTS, "Option of the storage driver", "size=20G", _PAIR, "[^=]*"),
    Option("tmpfs", "tmpfs", Kind.TEXTS, "Temporary file system", "/cache:exec,size=50%", f"{_PATH}(:.*)?", _PATH),
    Option("shm_size", "shm-size", Kind.SIZE, "Size of /dev/shm"),
    Option("memswap_limit", "memswap-limit", Kind.SIZE, "Limit of memory plus swap (-1: unlimited)", low=-1),
    Option("mem_swappiness", "mem-swappiness", Kind.NUMBER, "Swappiness, on nodes that support it", high=100),
    Option("oom_kill_disable", "oom-kill-disable", Kind.FLAG, "Disable the OOM killer, on nodes that support it"),
    Option("cpuset", "cpuset-cpus", Kind.TEXT, "CPUs to run on", "0-2,5", r"\d+(-\d+)?(,\d+(-\d+)?)*"),
    Option("cpu_shares", "cpu-shares", Kind.NUMBER, "Relative CPU weight (default 1024)"),
    Option("cpu_period", "cpu-period", Kind.NUMBER, "CFS period in microseconds", low=1000, high=10**6),
    Option("cpu_quota", "cpu-quota", Kind.NUMBER, "CFS quota in microseconds", low=1000),
    Option("cpu_rt_period", "cpu-rt-period", Kind.NUMBER, "Real-time period in microseconds"),
    Option("cpu_rt_runtime", "cpu-rt-runtime", Kind.NUMBER, "Real-time runtime in microseconds"),
    Option("blkio_weight", "blkio-weight", Kind.NUMBER, "Relative block I/O weight", low=10, high=1000),
    _per_device("blkio_weight_device", "Block I/O weight for a device", 200),
    _per_device("device_read_bps", "Limit of bytes read per second", 1000000),
    _per_device("device_write_bps", "Limit of bytes written per second", 1000000),
    _per_device("device_read_iops", "Limit of reads per second", 100),
    _per_device("device_write_iops", "Limit of writes per second", 100),
    Option("post_start", "post-start", Kind.HOOKS, "Command that runs in each container after its start"),
    Option("pre_stop", "pre-stop", Kind.HOOKS, "Command that runs in each container before its stop"),
)


class Device(NamedTuple):
    source: str
    target: str
    permissions: str


class GpuRequest(NamedTuple):
    driver: str
    number: int
    """-1 for all GPUs, and 0 if `ids` selects them."""
    ids: list[str]
    capabilities: list[str]
    options: dict[str, str]


def is_cdi_name(device: str) -> bool:
    return not device.startswith("/")


def host_devices(options: RunOptions) -> list[Device]:
    """Return the devices that are paths on the node."""
    found = []
    for source, *rest in (text.split(":") for text in options.devices if not is_cdi_name(text)):
        permissions = rest.pop() if rest and not rest[-1].startswith("/") else "rwm"
        found.append(Device(source, rest[0] if rest else source, permissions))
    return found


def parse_gpus(text: str) -> GpuRequest:
    """Parse the value of `docker run --gpus`, such as `all` or `driver=nvidia,"device=0,1"`. Raises InvalidArgument."""
    pairs = [item.partition("=") for item in _split(text)]
    given = {key if sign else "count": value if sign else key for key, sign, value in pairs}
    count = given.get("count", "0" if "device" in given else "1")
    if (
        len(given) < len(pairs)
        or given.keys() - {"count", "driver", "device", "capabilities", "options"}
        or not re.fullmatch("all|[0-9]{1,4}", count)
    ):
        raise InvalidArgument(f"invalid request for GPUs {text!r}: write it like all, 2 or driver=nvidia,device=0")
    if "count" in given and "device" in given:
        raise InvalidArgument(f"the request for GPUs {text!r} has a count and devices: give only one of them")
    return GpuRequest(
        driver=given.get("driver", ""),
        number=-1 if count == "all" else int(count),
        ids=_split(given.get("device", "")),
        capabilities=list(dict.fromkeys([*_split(given.get("capabilities", "")), GPU])),
        options=dict(item.partition("=")[::2] for item in _split(given.get("options", ""))),
    )


def _split(text: str) -> list[str]:
    try:
        return next(csv.reader([text], strict=True), [])
    except csv.Error as error:
        raise InvalidArgument(f"invalid request for GPUs {text!r}: {error}") from None


def pull_interval(policy: str) -> int:
    """Return the nanoseconds of a policy such as `every_1d12h`; 0 for `always`."""
    return sum(int(number) * _UNITS[unit] for number, unit in re.findall(r"(\d+)([wdhms])", policy)) * SECOND


def runtime_feature(runtime: str) -> str:
    return f"runtime {runtime}"


def device_feature(name: str) -> str:
    """Return the feature of an engine that has the CDI device with this name."""
    return _DEVICE + name


def device_of(feature: str) -> str:
    """Return the name of the feature's CDI device; empty for other features."""
    return feature.removeprefix(_DEVICE) if feature.startswith(_DEVICE) else ""


def needed_features(options: RunOptions) -> tuple[str, ...]:
    """Return the `NodeDescription.engine_features` that a node needs for these options."""
    requests = [parse_gpus(text) for text in options.gpus]
    names = list(filter(is_cdi_name, options.devices))
    names += (name for request in requests if request.driver == CDI for name in request.ids)
    needed = {CDI if request.driver == CDI else GPU for request in requests}
    if names:
        needed |= {CDI, *map(device_feature, names)}
    # The engine also starts the shims of containerd, such as io.containerd.kata.v2, but does not list them.
    if options.runtime and "." not in options.runtime:
        needed.add(runtime_feature(options.runtime))
    return tuple(sorted(needed))
