"""`node repair`: installs pyswarm again on a host where it no longer runs."""

from contextlib import closing
from importlib.metadata import version as installed_version
from pathlib import Path

import click

from pyswarm.cli.cluster.hosts import ask_password
from pyswarm.cli.cluster.options import package_option
from pyswarm.cli.output.printing import print_text
from pyswarm.cli.parsing.commands import command
from pyswarm.client.hosts.install import check_upgradable, package_for, read_package
from pyswarm.client.hosts.node_host import NodeHost
from pyswarm.client.retry import wait_until
from pyswarm.client.ssh.address import parse_address


@command(
    "repair",
    "Install this command's version of pyswarm through SSH on a host where pyswarm no longer runs, as after a system "
    "upgrade with a new Python. It needs no working manager. The node keeps its state and its containers.",
)
@click.argument("login", metavar="[USER@]HOST[:PORT]")
@package_option
def repair(login: str, package: Path | None) -> None:
    address = parse_address(login)
    contents = [read_package(package)] if package else []
    version = installed_version("pyswarm-orchestrator")
    with closing(NodeHost(address, ask_password)) as host:
        if running := host.version():
            print_text(f"{address.host} runs pyswarm {running}, so nothing was changed.")
        else:
            content = package_for(host.shell, contents)
            check_upgradable(host.shell, content, version)
            print_text(f"{address.host}: installing pyswarm {version}", err=True)
            host.install(content)
            host.restart()
            advice = f"see `{address.ssh_command} journalctl -u pyswarm`"
            wait_until(f"{address.host}: the daemon does not respond", lambda: "" if host.version() else advice)
            print_text(f"{address.host} runs pyswarm {version}.")
        swarm = host.shell.swarm()
    if swarm is not None and swarm["LocalNodeState"] == "locked":
        print_text(f"The manager is locked: run `pyswarm -H {address} unlock`.")
