"""The sections in which the help of `service create` and `service update` lists their flags."""

from collections.abc import Iterable
from fnmatch import fnmatchcase

import click

_COMMANDS = ("service create", "service update")
_GENERAL = "Options"
_SECTIONS = {
    "Container": "env env-file args *entrypoint user group workdir hostname domainname init tty *label",
    "Image": "image platform pull no-resolve-image with-registry-auth",
    "Ports, routes and networks": "publish route network endpoint-mode dns* host",
    "Data": "mount secret config tmpfs share-data leave-data",
    "Placement": "constraint placement-pref replicas-max-per-node reserve-* generic-resource",
    "Limits": "limit-* ulimit shm-size",
    "Health and restarts": "*health* restart-* stop-* post-start pre-stop",
    "Updates and rollbacks": "update-* rollback-* *canary*",
    "Jobs, autoscaling and sidecars": "max-concurrent *cron* *autoscale* *sidecar*",
    "Logs": "log-*",
    "Privileges and devices": "privileged cap* read-only security-opt sysctl device device-cgroup-rule gpus "
    "pid ipc uts userns cgroupns",
    "Tuning": "cpu* mem* oom-* blkio-* device-read-* device-write-* storage-opt cgroup-parent runtime annotation",
}
"""Each section has patterns for the names of its flags, without `-add` and `-rm`."""


def in_sections(command: str, options: Iterable[click.Option]) -> dict[str, list[click.Option]]:
    """Return the options of `command` by their headings. Other commands, and other options, get one general heading."""
    sections = _SECTIONS if command in _COMMANDS else {}
    places = [(heading, pattern) for heading, patterns in sections.items() for pattern in patterns.split()]
    found: dict[str, list[tuple[int, click.Option]]] = {heading: [] for heading in (_GENERAL, *sections)}
    for option in options:
        name = max(option.opts, key=len).removeprefix("--").removesuffix("-add").removesuffix("-rm")
        place = next((number for number, (_, pattern) in enumerate(places) if fnmatchcase(name, pattern)), None)
        found[_GENERAL if place is None else places[place][0]].append((place or 0, option))
    return {heading: [option for _, option in sorted(rows, key=lambda row: row[0])] for heading, rows in found.items()}
