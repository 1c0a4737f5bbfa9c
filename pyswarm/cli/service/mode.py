"""--mode, --replicas and --max-concurrent of services."""

import click

from pyswarm.cli.parsing.commands import FlagValue
from pyswarm.common import api
from pyswarm.common.json_objects import omit_none

MODES = ("replicated", "global", "replicated-job", "global-job")


def new_mode(given: dict[str, FlagValue]) -> api.Mode:
    """Return the mode of a new service. Raises click.ClickException for a flag that the mode does not support."""
    mode = given["mode"] or ("replicated-job" if given["cron"] else "replicated")
    replicas, max_concurrent = given["replicas"], given["max_concurrent"]
    if mode.startswith("global"):
        if replicas is not None:
            raise click.ClickException("replicas can only be used with replicated or replicated-job mode")
        if given["replicas_max_per_node"]:
            raise click.ClickException("replicas-max-per-node can only be used with replicated or replicated-job mode")
    if max_concurrent is not None and mode != "replicated-job":
        raise click.ClickException("max-concurrent can only be used with replicated-job mode")
    match mode:
        case "global":
            return {"Global": {}}
        case "global-job":
            return {"GlobalJob": {}}
        case "replicated-job":
            return {"ReplicatedJob": _job(replicas if max_concurrent is None else max_concurrent, replicas)}
        case _:
            return {"Replicated": {} if replicas is None else {"Replicas": replicas}}


def change_mode(mode: api.Mode, given: dict[str, FlagValue]) -> None:
    """Apply --replicas and --max-concurrent to `mode`. Raises click.ClickException if `mode` has no such setting."""
    replicas, max_concurrent = given["replicas"], given["max_concurrent"]
    if replicas is not None:
        if "Replicated" in mode:
            mode["Replicated"] = {"Replicas": replicas}
        elif "ReplicatedJob" in mode:
            mode["ReplicatedJob"] = {**(mode["ReplicatedJob"] or {}), "TotalCompletions": replicas}
        else:
            raise click.ClickException("replicas can only be used with replicated or replicated-job mode")
    if max_concurrent is not None:
        if "ReplicatedJob" not in mode:
            raise click.ClickException("max-concurrent can only be used with replicated-job mode")
        mode["ReplicatedJob"] = {**(mode["ReplicatedJob"] or {}), "MaxConcurrent": max_concurrent}


def _job(max_concurrent: int | None, completions: int | None) -> api.Counts:
    return omit_none(MaxConcurrent=max_concurrent, TotalCompletions=completions)
