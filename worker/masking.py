"""Removes the values of a spec that may be passwords from the messages of other programs."""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace

from core.model.run_options import Hook, RunOptions
from core.model.spec import TaskSpec
from core.model.task import Task

_QUOTED = r"""(?<=["'`=,]){}(?![\w/-]|\.\w)"""
"""Matches a value after a quote, or in a list of options."""
_ANYWHERE = r"(?<![\w./-]){}(?![\w/-]|\.\w)"
_LOCAL_PATH = re.compile(r"(/[\w.-]+)+/?")
"""A disk or folder of the node. It has no password, and errors about it must name it."""


def masked_error(text: str, task: Task) -> str:
    """Return an error of the engine or the runtime with names in place of the spec's values.

    Most values count only in quotes, because one such as `start` or `postgres` also occurs by chance.
    """
    spec = replace(task.spec, log_driver=task.spec.log_driver or task.log_driver)
    paths = {program: "(command)" for program in _programs(spec) if "/" in program}
    return _masked(text, spec, _distinct(_options(spec)) | paths)


def masked_output(text: str, spec: TaskSpec) -> str:
    """Return the output of a hook or a health check with names in place of the spec's values."""
    return _masked(text, spec, _distinct(_commands(spec)) | _variables(spec))


def without_secrets(output: bytes, secrets: Iterable[bytes]) -> str:
    """Return the output as text, with `***` in place of each line of the secrets."""
    lines = {line.strip() for secret in secrets for line in secret.splitlines()} - {b""}
    for line in sorted(lines, key=len, reverse=True):
        output = output.replace(line, b"***")
    return output.decode(errors="replace")


def _masked(text: str, spec: TaskSpec, unquoted: Mapping[str, str]) -> str:
    """Replace each value where it is quoted, and those in `unquoted` anywhere."""
    names: dict[str, str] = {}
    patterns: dict[str, str] = {}
    for value, name in (_options(spec) | _commands(spec) | _variables(spec)).items():
        pattern = _ANYWHERE if value in unquoted else _QUOTED
        for form in (value, _escaped(value)):
            if form.strip() and form in text:
                names[form] = name
                patterns[form] = pattern.format(re.escape(form))
    if not names:
        return text
    longest_first = sorted(names, key=len, reverse=True)
    return re.sub("|".join(patterns[form] for form in longest_first), lambda found: names[found[0]], text)


def _escaped(value: str) -> str:
    """Return the value as Go programs write it between quotes."""
    return "".join(repr(character)[1:-1] for character in value).replace('"', r"\"")


def _distinct(names: Mapping[str, str]) -> dict[str, str]:
    """Leave out plain words and numbers."""
    return {value: name for value, name in names.items() if not (value.isalpha() or value.isdigit())}


def _programs(spec: TaskSpec) -> tuple[str, ...]:
    return (*spec.container.command[:1], *spec.container.args[:1])


def _hooks(spec: TaskSpec) -> tuple[Hook, ...]:
    options = spec.container.run_options or RunOptions()
    return (*options.post_start, *options.pre_stop)


def _commands(spec: TaskSpec) -> dict[str, str]:
    container = spec.container
    check = container.health_check.test[1:] if container.health_check else ()
    of_hooks = (word for hook in _hooks(spec) for word in hook.command)
    return dict.fromkeys((*container.command, *container.args, *check, *of_hooks), "(command)")


def _variables(spec: TaskSpec) -> dict[str, str]:
    of_hooks = (variable for hook in _hooks(spec) for variable in hook.env)
    parts = (variable.partition("=") for variable in (*spec.container.env, *of_hooks))
    return {value: f"${{{name}}}" for name, _, value in parts}


def _options(spec: TaskSpec) -> dict[str, str]:
    """Return the values of drivers' options, and those in a list such as `username=a,password=b`."""
    names: dict[str, str] = {}
    for options in _option_sets(spec):
        for key, value in options.items():
            if key == "device" and _LOCAL_PATH.fullmatch(value):
                continue
            inner = (item.split("=", 1)[-1] for item in value.split(","))
            names |= dict.fromkeys((value, *inner), f"(option {key})")
    return names


def _option_sets(spec: TaskSpec) -> Iterator[Mapping[str, str]]:
    if spec.log_driver is not None:
        yield spec.log_driver.options
    yield from (network.driver_options for network in spec.networks)
    yield from (mount.volume.driver_options for mount in spec.container.mounts if mount.volume)
