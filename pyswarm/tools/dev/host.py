"""A simulated host: power it on and off, disconnect it, freeze it, stall its daemon, and run commands on it."""

import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from core.programs import module_command
from pyswarm.common.socket_path import DEFAULT_SOCKET
from pyswarm.daemon.config import CGROUP_PARENT, EXECUTOR, TIMEOUT_FACTOR, USERSPACE_WIREGUARD
from pyswarm.daemon.node.state import DEFAULT_STATE_DIR, NODE_FILE
from pyswarm.tools.dev import disk as own_disk
from pyswarm.tools.dev import image
from pyswarm.tools.dev.cgroups import HostCgroup
from pyswarm.tools.dev.init import Boot
from pyswarm.tools.dev.network import Direction, Switch
from pyswarm.tools.dev.shell import LabError

OTHER_ENGINE = "PYSWARM_DEV_ENGINE"
"""If this environment variable names a folder with an unpacked Docker Engine, the hosts use that engine."""
_BOOT_SECONDS = 60.0
_START_DAEMON = f"import pyswarm_orchestrator; from pyswarm.daemon.launch import detached; detached({DEFAULT_SOCKET!r})"
_PODMAN = (
    "import json, pathlib, pyswarm_orchestrator; from worker.executor.native.images.podman import podman_command; "
    f"print(json.dumps(podman_command(pathlib.Path('{DEFAULT_STATE_DIR}/native/images'))))"
)
_START_ENGINE = (
    "import pathlib, sys, pyswarm_orchestrator; from pyswarm.tools.dev.init import start_engine; "
    "start_engine(pathlib.Path(sys.argv[1]), sys.argv[2])"
)


class Host:
    """A simulated host. It runs from `boot` to `poweroff`, and its disk exists until `destroy`."""

    def __init__(self, disk: Path, cgroup: HostCgroup, switch: Switch, name: str, address: str) -> None:
        self.name = name
        self.address = address
        self.disk = disk
        self.cgroup = cgroup
        self._switch = switch

    @property
    def pid(self) -> int | None:
        """The id of the host's init process on this machine; None while the host is off."""
        try:
            pid = int((self.disk / "pid").read_text())
            started = (self.disk / "started").read_text()
        except FileNotFoundError, ValueError:
            return None
        return pid if _start_time(pid) == started else None

    @property
    def hardened(self) -> bool:
        """Whether the host boots with a default-deny firewall, a stub resolver and a labelled address."""
        return (self.disk / "hardened").exists()

    def harden(self) -> None:
        """Set `hardened`. Raises LabError if the host runs without it."""
        self._mark("hardened")

    @property
    def native(self) -> bool:
        """Whether the host has no Docker Engine, so that its daemon uses the native executor."""
        return (self.disk / "native").exists()

    def make_native(self) -> None:
        """Set `native`. Raises LabError if the host runs without it."""
        self._mark("native")

    def give_disk(self, size: int) -> None:
        """Give a new host a file system of its own, for `cut_power`. Raises LabError if it has booted without one."""
        if not self._image.exists():
            if (self.disk / "init.log").exists():
                raise LabError(f"{self.name} exists without a file system of its own: run `pyswarm dev down` first")
            self.disk.mkdir(parents=True, exist_ok=True)
            own_disk.create(self._image, size)

    def _mark(self, name: str) -> None:
        if self.pid is not None and not (self.disk / name).exists():
            raise LabError(f"{self.name} is running: run `pyswarm dev poweroff {self.name}` first")
        self.disk.mkdir(parents=True, exist_ok=True)
        (self.disk / name).touch()

    def path(self, inside: str) -> Path:
        """Convert a path on the host to a path on this machine. Raises LabError while the host is off."""
        return Path(f"/proc/{self._up()}/root{inside}")

    def boot(self) -> None:
        """Power the host on, and wait until its services have been started. Does nothing if it is on."""
        if self.pid is not None:
            return
        self.disk.mkdir(parents=True, exist_ok=True)
        (self.disk / "booted").unlink(missing_ok=True)
        if self._image.exists():  # a second mount would destroy the file system
            _wait_for(lambda: not own_disk.devices(self._image), f"a process still uses {self._image}")
        namespace = self._switch.attach(self.name, self.address, "eth0:1" if self.hardened else "eth0")
        self.cgroup.create()
        boot = Boot(self.name, str(self.disk), self.cgroup.engine_parent, self.hardened, self.native)
        command = [
            *self._entering_cgroup(),
            *("nsenter", f"--net=/run/netns/{namespace}"),
            *("unshare", "--mount", "--uts", "--ipc", "--pid", "--fork", "--kill-child", "--mount-proc"),
            *(*module_command("pyswarm.tools.dev.init"), boot.dump()),
        ]
        with (self.disk / "init.log").open("ab") as log:
            outer = subprocess.Popen(
                command,
                env=self._environment(),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        _wait_for(
            lambda: (self.disk / "booted").exists() or outer.poll() is not None,
            f"{self.name} did not boot; see {self.disk / 'init.log'}",
        )
        if outer.poll() is not None:
            raise LabError(f"{self.name} did not boot: {_tail(self.disk / 'init.log')}")
        pid = int(Path(f"/proc/{outer.pid}/task/{outer.pid}/children").read_text().split()[0])
        (self.disk / "started").write_text(_start_time(pid) or "")
        (self.disk / "pid").write_text(str(pid))

    def poweron(self) -> None:
        """Boot the host. If it is on already, start its engine and, on a node, its daemon, unless they run."""
        if self.pid is None:
            self.boot()
            return
        commands = self.processes().values()
        if not self.native and not any(command.startswith("dockerd") for command in commands):
            self.start_engine()
        if not self._daemons() and self.path(f"{DEFAULT_STATE_DIR}/{NODE_FILE}").exists():
            self.start_daemon()

    def wait_for_engine(self) -> None:
        """Wait until the host's engine answers.

        Raises LabError if the engine has ended or does not answer within 60 s.
        """
        log = self.disk / "dockerd.log"

        def answers() -> bool:
            # A process has no command line until the kernel has loaded its program.
            runs = any(not command or command.startswith("dockerd") for command in self.processes().values())
            if self.run("docker", "version", check=False).returncode == 0:
                return True
            if not runs:
                raise LabError(f"the engine of {self.name} has ended: {_tail(log)}")
            return False

        _wait_for(answers, f"the engine of {self.name} does not answer; see {log}")

    def poweroff(self) -> None:
        """Kill all processes at once and keep the disk. Connections are not closed, as in a power failure."""
        pid = self.pid
        if pid is None:
            return
        if self._switch.connects(self.name):  # an interrupted removal may have deleted the link
            self.cut()
        self.thaw()
        os.kill(pid, signal.SIGKILL)
        self.cgroup.thaw_containers()
        _wait_for(lambda: self.pid is None, f"the processes of {self.name} do not end")
        (self.disk / "pid").unlink(missing_ok=True)

    def cut_power(self) -> None:
        """Do the same as `poweroff`, but lose all data that was not synced. Raises LabError without `give_disk`."""
        if not self._image.exists():
            raise LabError(f"{self.name} has no file system of its own: create it with `pyswarm dev up --disk-size`")
        self.cut()  # first, so that other hosts do not hear of the disk's errors
        # ext4 can report success for a sync whose data the shutdown drops. The daemon must not tell its local clients.
        _send_signal(self._daemons(), signal.SIGSTOP)
        own_disk.shut_down(self.path(str(DEFAULT_STATE_DIR)), self._image)
        self.poweroff()

    def cut(self, direction: Direction = "both") -> None:
        self._up()
        self._switch.cut(self.name, direction)

    def reconnect(self) -> None:
        self._up()
        self._switch.reconnect(self.name)

    def freeze(self) -> None:
        self._up()
        self.cgroup.freeze()

    def thaw(self) -> None:
        self._up()
        self.cgroup.thaw()

    @contextmanager
    def stalled(self) -> Iterator[None]:
        """Suspend the host's pyswarm daemon until the block ends. Its engine, relay and containers keep running.

        Raises LabError if no daemon runs.
        """
        daemons = self._daemons()
        if not daemons:
            raise LabError(
                f"no pyswarm daemon runs on {self.name}: if it is a node, run `pyswarm dev poweron {self.name}`; "
                "otherwise run `pyswarm init` or `pyswarm join` on it"
            )
        try:
            _send_signal(daemons, signal.SIGSTOP)
            yield
        finally:
            _send_signal(daemons, signal.SIGCONT)

    def destroy(self) -> None:
        self.poweroff()
        self.cgroup.kill()  # an interrupted `boot` leaves processes that `poweroff` does not find
        self._switch.detach(self.name)
        self.cgroup.remove()
        if self.disk.exists():  # an interrupted removal may have deleted it
            shutil.rmtree(self.disk)

    def command(self, *command: str) -> list[str]:
        """Return the command line that runs `command` inside the host."""
        namespaces = ("nsenter", "-t", str(self._up()), "-m", "-u", "-i", "-n", "-p", "--wdns=/root", "--")
        return [*self._entering_cgroup(), *namespaces, *command]

    def run(
        self, *command: str, check: bool = True, timeout: float = 60.0, input: bytes | None = None
    ) -> subprocess.CompletedProcess[bytes]:
        """Run `command` inside the host.

        Raises LabError if it takes longer than `timeout` seconds, or if it fails and `check` is set.
        """
        try:
            done = subprocess.run(
                self.command(*command), env=self._environment(), input=input, capture_output=True, timeout=timeout
            )
        except subprocess.TimeoutExpired:
            raise LabError(f"{self.name}: {' '.join(command)} took more than {timeout:g} s") from None
        if check and done.returncode:
            output = (done.stdout + done.stderr).decode(errors="replace").strip()[-800:]
            raise LabError(f"{self.name}: {' '.join(command)} failed ({done.returncode}): {output}")
        return done

    def call(self, *command: str) -> int:
        """Run `command` inside the host in this terminal. Return its exit status."""
        return subprocess.call(self.command(*command), env=self._environment())

    def execute(self, command: Sequence[str]) -> None:
        """Replace this process with `command` inside the host."""
        arguments = self.command(*command)
        os.execvpe(arguments[0], arguments, self._environment())  # noqa: S606

    def processes(self) -> dict[int, str]:
        """Return the command lines of the host's processes, but not those of containers.

        The keys are the process ids on this machine.
        """
        inside = os.readlink(f"/proc/{self._up()}/ns/pid")
        found: dict[int, str] = {}
        for entry in Path("/proc").iterdir():
            if entry.name.isdigit():
                try:
                    if os.readlink(entry / "ns/pid") == inside:
                        found[int(entry.name)] = (entry / "cmdline").read_bytes().replace(b"\0", b" ").decode()
                except OSError:
                    continue  # the process has ended
        return found

    def start_engine(self) -> None:
        """Start the host's Docker Engine again after it was killed."""
        self.run(sys.executable, "-c", _START_ENGINE, str(self.disk), self.cgroup.engine_parent)

    def start_daemon(self) -> None:
        """Start the host's pyswarm daemon again after it was killed, as an init system would."""
        self.run(sys.executable, "-c", _START_DAEMON)

    def load_image(self, saved: bytes | None) -> None:
        """Load the image `saved` unless the host has it. If `saved` is None, build an image from busybox."""
        program = self.image_program()
        if self.run(*program, "image", "inspect", image.FULL_NAME, check=False).returncode == 0:
            return
        if saved is not None:
            self.run(*program, "load", input=saved)
        else:
            self.run(
                *program, "import", "--change", 'CMD ["sh"]', "-", image.FULL_NAME, input=image.built_from_busybox()
            )
        if self._image.exists():
            self.run("sync", "--file-system", str(DEFAULT_STATE_DIR))

    def image_program(self) -> list[str]:
        """Return the command for the host's images, with `load`, `import` and `tag`. Give it full names of images."""
        if not self.native:
            return ["docker"]
        return list(json.loads(self.run(sys.executable, "-c", _PODMAN).stdout))

    @property
    def _image(self) -> Path:
        return self.disk / own_disk.IMAGE

    def _daemons(self) -> list[int]:
        """Return the process ids of the host's pyswarm daemon, and of a shell that has started it."""
        return [pid for pid, command in self.processes().items() if "pyswarm daemon" in command]

    def _up(self) -> int:
        pid = self.pid
        if pid is None:
            raise LabError(f"{self.name} is off; `pyswarm dev poweron {self.name}` starts it")
        return pid

    def _environment(self) -> dict[str, str]:
        native = {EXECUTOR: "native", CGROUP_PARENT: self.cgroup.engine_parent}
        return _common_environment() | (native if self.native else {})

    def _entering_cgroup(self) -> list[str]:
        script = 'for f in $0; do echo 0 > "$f"; done; exec "$@"'
        return ["sh", "-c", script, " ".join(str(path) for path in self.cgroup.members())]


def _common_environment() -> dict[str, str]:
    """Return the environment for processes on a host, without this machine's proxies and other settings."""
    here = str(Path(sys.executable).parent)
    kept = ("TERM", "LANG", "LC_ALL", TIMEOUT_FACTOR, USERSPACE_WIREGUARD)
    keep = {key: os.environ[key] for key in kept if key in os.environ}
    system = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
    if folder := os.environ.get(OTHER_ENGINE):
        if not (Path(folder).is_absolute() and any(Path(folder, "usr").glob("*bin/dockerd"))):
            raise LabError(f"{OTHER_ENGINE} must be an absolute path to a folder with usr/bin/dockerd, not {folder!r}")
        system = f"{folder}/usr/sbin:{folder}/usr/bin:{system}"
    # /root is this machine's folder. So the host's docker command needs another one for its contexts.
    return {"PATH": f"{here}:{system}", "HOME": "/root", "DOCKER_CONFIG": "/etc/docker/client", **keep}


def _send_signal(pids: Sequence[int], number: signal.Signals) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):  # the process has ended
            os.kill(pid, number)


def _start_time(pid: int) -> str | None:
    """Return the process's start time (field 22 of /proc/PID/stat), or None if it has ended.

    The start time distinguishes a process from a later one with the same id.
    """
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    except FileNotFoundError, ProcessLookupError:
        return None
    return None if fields[0] in "ZX" else fields[19]


def _wait_for(condition: Callable[[], bool], error: str) -> None:
    """Wait until `condition` returns true. Raises LabError with the message `error` after 60 s."""
    end = time.monotonic() + _BOOT_SECONDS
    while not condition():
        if time.monotonic() > end:
            raise LabError(error)
        time.sleep(0.02)


def _tail(log: Path) -> str:
    return log.read_text(errors="replace").strip()[-800:]
