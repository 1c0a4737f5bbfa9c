"""Go templates in a task's spec, which are expanded for each task and node.

As in Swarm, only the fields that `_Expansion` replaces can have templates.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from core.gotemplate import BUILTINS, Budget, BudgetSpent, Template, TemplateError
from core.model import ContainerSpec, Mount, NodeDescription, Task
from core.settings.labels import STACK
from core.settings.one_offs import OF_STACK, ONE_OFF

_OPENING = "{{"


def _join(separator: str, *texts: str) -> Iterator[str]:
    for position, text in enumerate(texts):
        yield separator + text if position else text


FUNCTIONS = {**BUILTINS, "join": _join}


def has_templates(spec: ContainerSpec) -> bool:
    return bool(templates_of(spec))


def templates_of(spec: ContainerSpec) -> list[str]:
    return [text for text in _texts(spec) if _OPENING in text]


def expand(task: Task, node: NodeDescription, budget: Budget | None = None) -> Task:
    """Return `task` with its templates expanded.

    Raises TemplateError for a malformed template or an unknown field, and BudgetSpent if `budget` is too small. Each
    error names the part of the spec that has the template.
    """
    container = _Expansion(context(task, node), budget or Budget()).container(task.spec.container)
    return replace(task, spec=replace(task.spec, container=container))


def hostname_of(task: Task, node: NodeDescription) -> str:
    """Return the hostname of the task's container; empty if unset or if its template cannot be expanded."""
    if _OPENING not in task.spec.container.hostname:
        return task.spec.container.hostname or task.hostname
    try:
        return _Expansion(context(task, node), Budget()).hostname(task.spec.container)
    except TemplateError:
        return ""


def context(task: Task, node: NodeDescription) -> Mapping[str, Any]:
    """Return the fields that templates can use. A one-off job gets those of its service's first slot."""
    labels, name, slot = dict(task.spec.service_labels), task.service_name, task.place
    if ONE_OFF in labels:
        name, slot, labels[STACK] = labels[ONE_OFF], "1", labels.get(OF_STACK, "")
    return {
        "Service": {"ID": task.service_id, "Name": name, "Labels": labels},
        "Node": {
            "ID": task.node_id,
            "Hostname": node.hostname,
            "Platform": {"Architecture": node.platform.architecture, "OS": node.platform.os},
        },
        "Task": {"ID": task.id, "Name": task.name, "Slot": slot},
    }


class _Expansion:
    def __init__(self, context: Mapping[str, Any], budget: Budget) -> None:
        self._context = context
        self._budget = budget

    def container(self, spec: ContainerSpec) -> ContainerSpec:
        return replace(
            spec,
            env=tuple(self._variable(variable) for variable in spec.env),
            hostname=self.hostname(spec),
            mounts=tuple(self._mount(mount) for mount in spec.mounts),
        )

    def hostname(self, spec: ContainerSpec) -> str:
        return self._text(spec.hostname, "the hostname")

    def _variable(self, variable: str) -> str:
        name, equals, value = variable.partition("=")
        return f"{name}{equals}{self._text(value, f'the environment variable {name}')}"

    def _mount(self, mount: Mount) -> Mount:
        where = f"the mount at {mount.target}"
        volume = mount.volume
        if volume is not None:
            volume = replace(
                volume,
                labels=self._values(volume.labels, where),
                driver_options=self._values(volume.driver_options, where),
            )
        return replace(
            mount, source=self._text(mount.source, where), target=self._text(mount.target, where), volume=volume
        )

    def _values(self, values: Mapping[str, str], where: str) -> frozendict[str, str]:
        return frozendict({key: self._text(value, where) for key, value in values.items()})

    def _text(self, text: str, where: str) -> str:
        if _OPENING not in text:
            return text
        try:
            return Template(text, FUNCTIONS).render(self._context, budget=self._budget)
        except BudgetSpent as error:
            raise BudgetSpent(f"{where}: {error.reason}") from None
        except TemplateError as error:
            raise TemplateError(f"{where}: {error.reason}") from None
        except RecursionError:
            raise TemplateError(f"{where}: the template is nested too deeply") from None


def _texts(spec: ContainerSpec) -> list[str]:
    texts = [*spec.env, spec.hostname]
    for mount in spec.mounts:
        texts += [mount.source, mount.target]
        if mount.volume is not None:
            texts += [*mount.volume.labels.values(), *mount.volume.driver_options.values()]
    return texts
