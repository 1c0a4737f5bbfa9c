"""`pyswarm metrics`: print files for Prometheus and Grafana."""

from importlib.resources import files

import click

from pyswarm.cli.output.template import dump_json
from pyswarm.cli.parsing.commands import Group, Lazy, command
lazy from pyswarm.tools.monitoring.grafana import dashboard

_COMMANDS: Lazy = {
    "grafana": ("pyswarm.cli.monitoring.metrics", "grafana", "Print a dashboard for Grafana"),
    "alerts": ("pyswarm.cli.monitoring.metrics", "alerts", "Print alert rules for Prometheus"),
}
metrics = Group("metrics", _COMMANDS, help="Print a dashboard for Grafana, or alert rules for Prometheus.")


@command("grafana", "Print a dashboard for Grafana as JSON. Import it there under Dashboards, New, Import.")
def grafana() -> None:
    click.echo(dump_json(dashboard(), indent=2))


@command("alerts", "Print alert rules for Prometheus. Save them in a file that prometheus.yml lists under rule_files.")
def alerts() -> None:
    click.echo(files("pyswarm.tools.monitoring").joinpath("alerts.yml").read_text(), nl=False)
