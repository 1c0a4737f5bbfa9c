"""Builds the part `process` of an OCI configuration: for a task's main process, and for further commands."""

from collections.abc import Iterable, Mapping
from typing import Any

from core.model import ContainerSpec, RunOptions, Task, Ulimit
from core.settings.one_offs import first_size
from worker.executor.labels import task_variables
from worker.executor.native.confinement.facts import User
from worker.executor.native.confinement.security import Security
from worker.task_errors import TaskError

INIT_PATH = "/sbin/docker-init"
_PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_TERMINAL = "TERM=xterm"
_NO_HOME = "HOME=/"
"""The first variable of a user without an account. runc would set it, but crun does not."""
_ULIMITS = "as core cpu data fsize locks memlock msgqueue nice nofile nproc rss rtprio rttime sigpending stack"


def main_process(task: Task, image: Mapping[str, Any], hostname: str, user: User, security: Security) -> dict[str, Any]:
    spec = task.spec.container
    defaults = [*_home(user), _PATH, f"HOSTNAME={hostname}", *([_TERMINAL] if spec.tty else [])]
    process = {
        "terminal": spec.tty,
        "user": _user(user),
        "args": [INIT_PATH, "--", *command_of(spec, image)] if has_init(spec) else command_of(spec, image),
        "env": _environment([*defaults, *(image.get("Env") or ()), *spec.env, *task_variables(task)]),
        "cwd": _folder(spec.dir or image.get("WorkingDir") or "/"),
        "capabilities": _capability_sets(security.capabilities),
        "rlimits": list({limit["type"]: limit for limit in map(_rlimit, spec.ulimits)}.values()),
        "noNewPrivileges": security.no_new_privileges,
        "oomScoreAdj": spec.oom_score_adj,  # also 0, so that the task does not inherit the daemon's protection
    }
    if size := first_size(task.spec.service_labels):
        process["consoleSize"] = {"height": size[0], "width": size[1]}
    return _checked(process | ({"apparmorProfile": security.apparmor} if security.apparmor else {}))


def further_process(
    main: Mapping[str, Any],
    command: Iterable[str],
    *,
    env: Iterable[str] = (),
    folder: str = "",
    tty: bool = False,
    user: User | None = None,
    capabilities: frozenset[str] | None = None,
) -> dict[str, Any]:
    """Return the process for a command in a running container. It is confined like the `main` process."""
    inherited = main["env"]
    if user is not None:
        inherited = [*_home(user), *(inherited[1:] if inherited[:1] == [_NO_HOME] else inherited)]
    process = {
        **main,
        "terminal": tty,
        "args": list(command),
        "env": _environment([*([_TERMINAL] if tty else []), *inherited, *env]),
        "cwd": _folder(folder or main["cwd"]),
    }
    if user is not None:
        process["user"] = _user(user)
    if capabilities is not None:
        process["capabilities"] = _capability_sets(capabilities)
    return _checked(process)


def command_of(spec: ContainerSpec, image: Mapping[str, Any]) -> list[str]:
    """Return the entry point with its arguments. Raises TaskError if there is none."""
    if spec.command and spec.command != ("",):
        return [*spec.command, *spec.args]
    entry_point = () if spec.command else image.get("Entrypoint") or ()
    if command := [*entry_point, *(spec.args or image.get("Cmd") or ())]:
        return command
    raise TaskError("no command specified: the image has none, so give the service one")


def has_init(spec: ContainerSpec) -> bool:
    return bool(spec.init) and (spec.run_options or RunOptions()).pid != "host"


def _home(user: User) -> list[str]:
    return [] if user.has_account else [_NO_HOME]


def _environment(variables: Iterable[str]) -> list[str]:
    """Return the last value of each variable. A name without `=` removes the variable."""
    last = {text.partition("=")[0]: text for text in variables}
    if "" in last:
        raise TaskError("an environment variable has no name: write it like NAME=VALUE")
    return [text for text in last.values() if "=" in text]


def _folder(path: str) -> str:
    if not path.startswith("/"):
        raise TaskError(f"the working directory {path} is invalid: give an absolute path")
    return path


def _user(user: User) -> dict[str, Any]:
    return {"uid": user.uid, "gid": user.gid, "additionalGids": list(user.groups)}


def _capability_sets(capabilities: frozenset[str]) -> dict[str, list[str]]:
    return dict.fromkeys(("bounding", "effective", "permitted"), sorted(capabilities))


def _rlimit(limit: Ulimit) -> dict[str, Any]:
    if limit.name.lower() not in _ULIMITS.split():
        raise TaskError(f"unknown ulimit {limit.name}: give one of {_ULIMITS.replace(' ', ', ')}")
    return {"type": f"RLIMIT_{limit.name.upper()}", "soft": limit.soft % 2**64, "hard": limit.hard % 2**64}


def _checked(process: dict[str, Any]) -> dict[str, Any]:
    if any("\0" in text for text in (*process["args"], *process["env"], process["cwd"])):  # crun would cut the text
        raise TaskError("the command, the environment or the working directory contains a null byte: remove it")
    return process
