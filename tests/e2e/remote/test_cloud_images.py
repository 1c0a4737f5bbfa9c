"""The README's first commands on two machines that have the settings of the providers' stock images between them."""

import re
import subprocess

import pytest

from pyswarm.tools.dev.image import built_from_busybox
from tests.support.commands.pyswarm_cli import on_a_terminal
from tests.support.lab.cluster import PYSWARM, fetch
from tests.support.lab.routes import curl_command
from tests.support.system import cloud_images
from tests.support.system.debian_machine import DebianMachine
from tests.support.system.new_machines import Machines, laptop, machines
from tests.support.system.ssh import PASSWORD, Laptop
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(3600)]

__all__ = ["laptop", "machines"]
PAGE = "\n".join(map(str, range(1, 20_001)))
"""It needs many full packets."""
SERVE = "mkdir /www && seq 20000 >/www/index.html && exec httpd -f -h /www"


async def test_stock_servers_form_a_cluster_that_serves_large_pages(machines: Machines, laptop: Laptop) -> None:
    m1, w1 = machines.new("m1", has_engine=False), machines.new("w1")
    with cloud_images.gateway(machines):
        for name, machine in machines.all.items():
            cloud_images.route_through_gateway(machine, machines.addresses[name])
        cloud_images.add_anchor_address(m1)
        cloud_images.add_oracle_firewall(m1)
        cloud_images.refuse_root_login(m1)
        cloud_images.add_google_settings(w1)
        cloud_images.require_password_in_german(w1)

        create_cluster_while_apt_is_locked(laptop, m1)
        create_web(laptop, m1, "m1", 8081)
        wait_for("the only node serves, although only SSH is open", lambda: serves(machines, "m1", "m1", 8081))

        code, output = await add_worker(laptop)
        assert (code, "2377/tcp" in output) == (1, True), output
        open_ports_as_check_advises(m1)
        code, output = await add_worker(laptop)
        assert code == 0, output

        create_web(laptop, w1, "w1", 8082)
        wait_for("each node serves both services", lambda: all_serve(machines))
        w1.run("sysctl", "--load", cloud_images.GOOGLE_FILE)
        wait_for("they serve after w1 has turned forwarding off", lambda: all_serve(machines))


def create_cluster_while_apt_is_locked(laptop: Laptop, m1: DebianMachine) -> None:
    refused = laptop.run("init", "--ssh", "root@m1")
    assert (refused.exit, "Please login as the user vagrant" in refused.stderr) == (1, True), refused.stderr

    def meets_lock() -> bool:
        return "Could not get lock" in m1.run("sh", "-c", "cat /tmp/*/log", check=False).stdout

    with cloud_images.locked_apt(m1):
        init = laptop.start("init", "--ssh", "vagrant@m1")
        wait_for("the installation meets the lock", lambda: init.poll() is not None or meets_lock(), 1800)
    output, errors = init.communicate()
    print(output, errors)
    assert init.returncode == 0, errors


async def add_worker(laptop: Laptop) -> tuple[int, str]:
    """Add w1 at a terminal, and return the exit code and the output."""
    async with on_a_terminal([PYSWARM, "node", "add", "vagrant@w1"], laptop.environment, columns=1000) as terminal:
        await terminal.shows("Password for sudo of vagrant on w1")
        terminal.press(f"{PASSWORD}\n".encode())
        code = await terminal.ended()
    print(terminal.text)
    return code, terminal.text


def open_ports_as_check_advises(machine: DebianMachine) -> None:
    for commands in re.findall("`(iptables .+?)`", machine.run("pyswarm", "check").stdout):
        machine.run("sh", "-ec", commands)


def create_web(laptop: Laptop, machine: DebianMachine, node: str, port: int) -> None:
    """Run a service on the node, with a published port and the route NODE.test."""
    machine.run("docker", "import", "-", "app", input=built_from_busybox())
    flags = (f"--name={node}", f"--constraint=node.hostname=={node}", f"--publish={port}:80", f"--route={node}.test:80")
    laptop.pyswarm("service", "create", "--no-resolve-image", "--init", *flags, "app", "sh", "-c", SERVE)


def serves(machines: Machines, entry: str, service: str, port: int) -> bool:
    """Return whether the service's port and its route give the whole page through the node `entry`."""
    address = machines.addresses[entry]
    routed = subprocess.run(curl_command(f"{address}:", f"https://{service}.test/"), capture_output=True, text=True)
    return fetch(address, port, timeout=10) == routed.stdout.strip() == PAGE


def all_serve(machines: Machines) -> bool:
    return all(serves(machines, entry, "m1", 8081) and serves(machines, entry, "w1", 8082) for entry in machines.all)
