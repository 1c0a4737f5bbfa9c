"""The flags for canary updates, cron jobs, autoscaling and sidecars."""

from collections.abc import Callable
from functools import partial

import click

from core.settings.autoscale import valid_autoscale
from core.settings.label_families import AnyFamily, InvalidLabel, Setting, label_text
from pyswarm.cli.parsing.commands import CommandFunction, FlagValue
from pyswarm.cli.parsing.completion import complete_services
from pyswarm.cli.parsing.options import Parsed, Switch
from pyswarm.client.inputs.families import CANARY, SIDECAR, WITH_FLAGS
from pyswarm.client.stopping import is_job
from pyswarm.client.workloads import main_of
from pyswarm.common import api

_MAIN = SIDECAR.settings["service"]
sidecar_option = click.option(f"--{_MAIN.flag}", metavar=_MAIN.form, shell_complete=complete_services, help=_MAIN.help)


def family_flags[F: CommandFunction](command: F) -> F:
    """Add the flags that `service create` and `service update` share. Switches come last."""
    rows = [(family, row) for family in WITH_FLAGS for row in family.settings.values() if row is not _MAIN]
    rows.sort(key=lambda item: not item[1].form)
    for family, row in reversed(rows):
        command = _option(family, row)(command)
    return command


def removal_flags[F: CommandFunction](command: F) -> F:
    for family in reversed(WITH_FLAGS):
        if family.removal:
            command = click.option(f"--no-{family.name}", is_flag=True, help=family.removal)(command)
    return command


def change_families(spec: api.ServiceSpec, given: dict[str, FlagValue]) -> None:
    """Write the given flags into the labels of `spec`. An empty value removes a setting. Raises ClickException."""
    for family in WITH_FLAGS:
        flags = {row.label: row.flag for row in family.settings.values()}
        values = {label: given.get(flag.replace("-", "_")) for label, flag in flags.items()}
        texts = {label: label_text(value) for label, value in values.items() if value is not None}
        labels = spec.get("Labels") or {}
        if given.get(f"no_{family.name}"):
            if texts:
                other = "canary-* options" if family is CANARY else flags[min(texts)]
                raise click.ClickException(f"--no-{family.name} conflicts with --{other}")
            spec["Labels"] = {label: text for label, text in labels.items() if label not in family.labels_in(labels)}
        elif texts:
            if texts.get(family.first_label) == "":
                raise click.ClickException(f"--{family.name} is empty: write it like {family.flag_example}")
            spec["Labels"] = {label: text for label, text in (labels | texts).items() if text or label not in texts}
            if family is not CANARY:  # its flags check their own values, and a manager checks the rest
                _check(spec["Labels"], family, flags)
    if given.get("cron") and not is_job(spec):
        raise click.ClickException("--cron needs a job: create the service with the mode replicated-job or global-job")


def check_scalable(spec: api.ServiceSpec, count: int) -> None:
    """Raise ClickException if a user's number of replicas would have no effect on the service."""
    name, settings = spec["Name"], valid_autoscale(spec.get("Labels") or {})
    if main := main_of(spec):
        raise click.ClickException(f"{name} is a sidecar, with one task for each task of {main}: scale {main} instead")
    if settings and count and (spec["Mode"].get("Replicated") or {}).get("Replicas") != 0:
        raise click.ClickException(
            f"{name} is autoscaled to {settings.minimum}-{settings.maximum} replicas. For a fixed number, run "
            f"`pyswarm service update --autoscale {count}-{count} {name}`"
        )


def _option[F: CommandFunction](family: AnyFamily, row: Setting) -> Callable[[F], F]:
    name = f"--{row.flag}"
    if not row.form:
        return click.option(name, cls=Switch, help=row.help)
    text = f"{row.help.removesuffix('.')} (default {row.default})." if row.default else row.help
    if family is CANARY:
        return click.option(name, type=Parsed(row.form, partial(family.checked_text, row.label)), help=text)
    return click.option(name, metavar=row.form, help=text)


def _check(labels: dict[str, str], family: AnyFamily, flags: dict[str, str]) -> None:
    try:
        family.read(labels)
    except InvalidLabel as error:
        if error.label not in flags:
            raise
        problem = error.with_advice(f"write it like {family.flag_example}")
        raise click.ClickException(f"--{flags[error.label]}: {problem}") from None
