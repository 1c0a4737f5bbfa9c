"""All commands, sorted by what they do. A new command counts as one that only reads, until it is listed here."""

from collections.abc import Iterator
from typing import NamedTuple

import click

from pyswarm.cli.main import cli


class Change(NamedTuple):
    """A command line that changes a cluster with the nodes vm and w1, after the lines `before` have prepared it."""

    line: str
    before: tuple[str, ...] = ()


SERVICE = "service create -d --no-resolve-image --update-monitor 1ms --name web app"
DEPLOY = "stack deploy --detach=false --resolve-image never -c compose.yml shop"
_ROUTE = "stack deploy -d --resolve-image never -c route.yml shop"
_UPDATED = (SERVICE, "service update -d --env-add A=1 web")
_TEAM = "team create web"
_USER = (_TEAM, "gateway enable --no-terminal example.com", "user add --grant viewer:web ana")
_TARGET = ("secret create key key", "volume target create --secret key offsite /backups")
_NOTIFIER = "notify add ops json://127.0.0.1"
CHANGES = {
    "deploy": Change("deploy --resolve-image never -c compose.yml --stack shop"),
    "stack deploy": Change(DEPLOY),
    "stack rollback": Change("stack rollback shop", (DEPLOY, DEPLOY.replace("compose.yml", "next.yml"))),
    "stack restart": Change("stack restart shop", (DEPLOY,)),
    "stack stop": Change("stack stop shop", (DEPLOY,)),
    "stack start": Change("stack start shop", (DEPLOY, "stack stop shop")),
    "stack rm": Change("stack rm --detach=false shop", (DEPLOY,)),
    "service create": Change(SERVICE.replace(" -d", "")),
    "service update": Change("service update --env-add A=1 web", (SERVICE,)),
    "service scale": Change("service scale web=2", (SERVICE,)),
    "service rollback": Change("service rollback web", _UPDATED),
    "service rebalance": Change("service rebalance web", (SERVICE,)),
    "service rm": Change("service rm web", (SERVICE,)),
    "env set": Change("env set --stack shop A=1"),
    "env import": Change("env import --stack shop key"),
    "env unset": Change("env unset --stack shop A", ("env set --stack shop A=1",)),
    **{f"{noun} create": Change(f"{noun} create key key") for noun in ("secret", "config")},
    **{
        f"{noun} {verb}": Change(f"{noun} {verb} {arguments}", (f"{noun} create key key",))
        for noun in ("secret", "config")
        for verb, arguments in (("update", "--label-add a=b key next.yml"), ("rm", "key"))
    },
    "maintenance on": Change("maintenance on shop", (_ROUTE,)),
    "maintenance off": Change("maintenance off shop", (_ROUTE, "maintenance on shop")),
    "network create": Change("network create -d overlay back"),
    "network rm": Change("network rm back", ("network create -d overlay back",)),
    "network prune": Change("network prune --force", ("network create -d overlay back",)),
    "volume target create": Change(_TARGET[1], _TARGET[:1]),
    "volume target update": Change("volume target update --min-keep 30d offsite", _TARGET),
    "volume target rm": Change("volume target rm offsite", _TARGET),
    "node promote": Change("node promote w1"),
    "node demote": Change("node demote w1", ("node promote w1",)),
    "node update": Change("node update --availability drain w1", (SERVICE,)),
    "node rm": Change("node rm --force w1"),
    "update": Change("update --task-history-limit 3"),
    "join-token": Change("join-token --rotate worker"),
    "unlock-key": Change("unlock-key --rotate", ("update --autolock",)),
    "ca": Change("ca --rotate"),
    "notify add": Change(_NOTIFIER),
    "notify rm": Change("notify rm ops", (_NOTIFIER,)),
    "router update": Change("router update --access-log"),
    "gateway enable": Change(_USER[1]),
    "gateway disable": Change("gateway disable", _USER[1:2]),
    "team create": Change(_TEAM),
    "team update": Change("team update --max-tasks 3 web", (_TEAM,)),
    "team rm": Change("team rm web", (_TEAM,)),
    "user add": Change(_USER[2], _USER[:2]),
    "user update": Change("user update --grant-add deployer:web ana", _USER),
    "user invite": Change("user invite ana", _USER),
    "user token": Change("user token ana", _USER),
    "user revoke": Change("user revoke ana", _USER),
    "user rm": Change("user rm ana", _USER),
}
_OTHERS = {
    "it changes objects that only real agents or programs make": "stack cancel, service promote, cert renew, cert rm, "
    "cert root, image prune, image push, image rm, network connect, network disconnect, volume adopt, volume backup, "
    "volume create, volume forget, volume move, volume restore, volume rm, volume update, volume target accept-loss, "
    "volume target check, path adopt, path forget, backup, notify test, user confirm",
    "it works with a container or a browser": "run, stack run, exec, cp, port-forward, dashboard, connect",
    "it changes hosts": "init, join, leave, restore, recover, reconnect, unlock, node add, node upgrade, migrate",
    "it uses only this machine": "context, login, logout, whoami, check, daemon, dev, completion, metrics, raft, "
    "system dial-stdio, system start-daemon",
    "it prints a file for another program": "stack config, env export",
}
"""The commands and groups that a cluster in memory cannot run, by the reason."""


def all_commands() -> dict[click.Command, list[str]]:
    """Return each command with its names."""
    found: dict[click.Command, list[str]] = {}
    for name, command in _leaves(cli, ""):
        found.setdefault(command, []).append(name)
    return found


def reading_commands() -> dict[str, click.Command]:
    listed = [*CHANGES, *(name for names in _OTHERS.values() for name in names.split(", "))]
    prefixes = tuple(f"{name} " for name in listed)
    commands = all_commands().items()
    return {names[0]: item for item, names in commands if not any(f"{name} ".startswith(prefixes) for name in names)}


def _leaves(command: click.Command, path: str) -> Iterator[tuple[str, click.Command]]:
    if not isinstance(command, click.Group):
        yield path.strip(), command
        return
    for name in command.list_commands(None):
        yield from _leaves(command.get_command(None, name), f"{path} {name}")
