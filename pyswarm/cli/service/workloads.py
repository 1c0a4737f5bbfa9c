"""The flags for cron jobs, autoscaling and sidecars."""

from collections.abc import Callable, Iterator
from typing import Any, TypeVar

import click

from core.settings.autoscale import valid_autoscale
from core.settings.label_families import InvalidLabel
from pyswarm.cli.parsing.completion import complete_services
from pyswarm.cli.parsing.options import Switch
from pyswarm.client.connection import Json
from pyswarm.client.inputs.workloads import AUTOSCALE, CRON, FAMILIES, SIDECAR, Family, with_advice
from pyswarm.client.stopping import is_job
from pyswarm.client.workloads import main_of

F = TypeVar("F", bound=Callable[..., Any])

_FLAGS = {
    "cron": ("schedule", 'Run the job on a schedule, like "30 2 * * *" or @daily.'),
    "cron-timezone": ("zone", "Time zone of the schedule, like Europe/Berlin (default UTC)."),
    "cron-overlap": ("skip|replace", "What a scheduled time does while a run has not ended (default skip)."),
    "cron-deadline": ("duration", "How late a run may start (default 1h)."),
    "cron-timeout": ("duration", "Stop a run as failed after this time (default none)."),
    "autoscale": ("min-max", "Let the number of replicas follow the load, within a range like 2-10."),
    "autoscale-cpu": ("target", "Wanted load of each task: CPUs like 0.5, or a share of the reservation like 70%."),
    "autoscale-memory": ("target", "Wanted memory of each task: a size, or a share of the reservation like 80%."),
    "autoscale-requests": ("number", "Wanted requests per second of each task, through the service's routes."),
    "autoscale-down-after": ("duration", "How long the load must be low before the service shrinks (default 5m)."),
    "sidecar-shares": ("list", "What a sidecar shares with its main task: network, pid, ipc, volumes or volumes:ro."),
}
_EXAMPLES = {
    CRON.name: '--cron "30 2 * * *"',
    AUTOSCALE.name: "--autoscale 2-10 --autoscale-cpu 0.5",
    SIDECAR.name: "--sidecar-of web",
}

sidecar_option = click.option(
    "--sidecar-of",
    metavar="service",
    shell_complete=complete_services,
    help="Run a task beside each task of this service.",
)


def workload_flags(command: F) -> F:
    command = click.option("--cron-paused", cls=Switch, help="Start no scheduled runs.")(command)
    for flag, (form, text) in reversed(_FLAGS.items()):
        command = click.option(f"--{flag}", metavar=form, help=text)(command)
    return command


def change_workloads(spec: Json, given: dict[str, Any]) -> None:
    """Write the given flags into the labels of `spec`. An empty value removes a setting. Raises ClickException."""
    for family in FAMILIES:
        flags = dict(_flags_of(family))
        values = {label: given.get(flag.replace("-", "_")) for label, flag in flags.items()}
        texts = {label: _text(value) for label, value in values.items() if value is not None}
        labels = spec.get("Labels") or {}
        if given.get(f"no_{family.name}"):
            if texts:
                raise click.ClickException(f"--no-{family.name} conflicts with --{flags[min(texts)]}")
            spec["Labels"] = {label: text for label, text in labels.items() if label not in family.labels_in(labels)}
        elif texts:
            if texts.get(family.labels[family.first]) == "":
                raise click.ClickException(f"--{family.name} is empty: write it like {_EXAMPLES[family.name]}")
            spec["Labels"] = {label: text for label, text in (labels | texts).items() if text or label not in texts}
            _check(spec["Labels"], family, flags)
    if given.get("cron") and not is_job(spec):
        raise click.ClickException("--cron needs a job: create the service with the mode replicated-job or global-job")


def check_scalable(spec: Json, count: int) -> None:
    """Raise ClickException if a user's number of replicas would have no effect on the service."""
    name, settings = spec["Name"], valid_autoscale(spec.get("Labels") or {})
    if main := main_of(spec):
        raise click.ClickException(f"{name} is a sidecar, with one task for each task of {main}: scale {main} instead")
    if settings and count and (spec["Mode"].get("Replicated") or {}).get("Replicas") != 0:
        raise click.ClickException(
            f"{name} is autoscaled to {settings.minimum}-{settings.maximum} replicas. For a fixed number, run "
            f"`pyswarm service update --autoscale {count}-{count} {name}`"
        )


def _flags_of(family: Family) -> Iterator[tuple[str, str]]:
    """Yield each label of the family with the name of its flag."""
    for label in family.labels.values():
        yield label, label.removeprefix("pyswarm.").replace(".", "-")


def _text(value: str | bool) -> str:
    return str(value).lower() if isinstance(value, bool) else value


def _check(labels: dict[str, str], family: Family, flags: dict[str, str]) -> None:
    try:
        family.read(labels)
    except InvalidLabel as error:
        if error.label not in flags:
            raise
        problem = with_advice(error, f"write it like {_EXAMPLES[family.name]}")
        raise click.ClickException(f"--{flags[error.label]}: {problem}") from None
