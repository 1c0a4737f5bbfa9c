"""Expands secrets and configs that are templates.

As in Swarm, these templates have three more functions than a service's templates: `secret TARGET`, `config TARGET` and
`env NAME`. TARGET is the target path of one of the task's secrets or configs.
"""

from collections.abc import Callable, Mapping

from core.gotemplate import Template, TemplateError
from core.model import (
    ConfigReference,
    NodeDescription,
    Reference,
    Secret,
    SecretOrConfig,
    SecretOrConfigKey,
    SecretReference,
    Task,
)
from core.model.secrets_and_configs import key_of, noun_of, references_of
from core.settings.task_template import FUNCTIONS, context

MAX_SIZE = 1000 << 10
"""The maximum size of an expanded template in bytes."""


def expand_payload(
    item: SecretOrConfig,
    task: Task,
    node: NodeDescription,
    secrets_and_configs: Mapping[SecretOrConfigKey, SecretOrConfig],
) -> bytes:
    """Expand the template in `item` for `task`. `secrets_and_configs` contains the task's secrets and configs.

    Raises TemplateError. The error for a secret has no details, because they could reveal a part of the secret.
    """
    functions = {
        **FUNCTIONS,
        "secret": _data_of(SecretReference, task, secrets_and_configs),
        "config": _data_of(ConfigReference, task, secrets_and_configs),
        "env": _variable_of(task),
    }
    label = f"{noun_of(type(item))} {item.spec.name}"
    try:
        expanded = Template(item.spec.data.decode(), functions).render(context(task, node)).encode()
    except (TemplateError, UnicodeDecodeError, RecursionError) as error:
        reason = (
            "the template is malformed, or refers to something that does not exist"
            if isinstance(item, Secret)
            else _reason(error)
        )
        raise TemplateError(f"{label}: {reason}") from None
    if len(expanded) > MAX_SIZE:
        raise TemplateError(f"{label}: the result is longer than {MAX_SIZE} bytes")
    return expanded


def _data_of(
    kind: type[Reference], task: Task, secrets_and_configs: Mapping[SecretOrConfigKey, SecretOrConfig]
) -> Callable[[str], str]:
    """Return the template function `secret` or `config`.

    The function returns the data of the first secret or config with the requested target.
    """
    noun = "secret" if kind is SecretReference else "config"
    items = {
        reference.file.name: secrets_and_configs[key_of(reference)]
        for reference in reversed(references_of(task.spec.container))
        if isinstance(reference, kind) and key_of(reference) in secrets_and_configs
    }

    def data_of(target: str) -> str:
        if target not in items:
            raise TemplateError(
                f"the task has no {noun} with the requested target; valid targets: {', '.join(items) or 'none'}"
            )
        try:
            return items[target].spec.data.decode()
        except UnicodeDecodeError:
            raise TemplateError(
                f"{noun_of(type(items[target]))} {items[target].spec.name} is not UTF-8, so a template cannot use it"
            ) from None

    return data_of


def _variable_of(task: Task) -> Callable[[str], str]:
    """Return the template function `env`. It returns an empty string for an unknown variable."""
    variables = dict(variable.partition("=")[::2] for variable in task.spec.container.env)
    return lambda name: variables.get(name, "")


def _reason(error: Exception) -> str:
    if isinstance(error, TemplateError):
        return error.reason
    return "nested too deeply" if isinstance(error, RecursionError) else "not UTF-8"
