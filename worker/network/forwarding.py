"""Keeps the kernel's forwarding of packets on, without which no published port and no route works.

The executor turns it on once. Some systems, such as Google's images, turn it off in /etc/sysctl.d, and an update of a
package applies those files again.
"""

from pathlib import Path

from worker.network.state import Networks

SETTINGS = {4: Path("/proc/sys/net/ipv4/ip_forward"), 6: Path("/proc/sys/net/ipv6/conf/all/forwarding")}
"""By IP version."""


def restore(networks: Networks) -> bool:
    """Turn on forwarding for the IP versions of the networks. Return whether it was off.

    Their bridges must exist: an executor restricts the firewall to containers only if it finds forwarding off.
    """
    subnets = (subnet.subnet for network in networks.values() for subnet in network.settings.subnets)
    versions = {6 if ":" in subnet else 4 for subnet in subnets}
    turned_off = [SETTINGS[version] for version in versions if is_off(version)]
    for setting in turned_off:
        setting.write_text("1")
    return bool(turned_off)


def is_off(version: int) -> bool:
    return SETTINGS[version].read_text().strip() == "0"
