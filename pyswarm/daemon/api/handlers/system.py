"""Ping, version, and information about the node."""

import os
import platform
import socket
from collections.abc import Collection, Mapping
from typing import Any

from aiohttp import web

from core.docker import engine_swarm
from core.docker.oci import architecture_name
from core.errors import PyswarmError
from core.late_imports import import_late
from core.model import Node, Reachability, Role
from core.ports import DATA_PATH_PORT
from pyswarm.common import api
from pyswarm.common.http import json_response
from pyswarm.common.json_objects import omit_zero
from pyswarm.daemon.http.request import ENGINE_VERSION, node_of
from pyswarm.daemon.node_api import NodeApi
from pyswarm.daemon.versions import GREETING, MIN_API_VERSION, PYSWARM_VERSION
lazy from pyswarm.daemon.wire.cluster import show_cluster
lazy from pyswarm.daemon.wire.tls import rotation_warnings

_TWO_MANAGERS = (
    "WARNING: two managers tolerate no failure: if either fails, the cluster cannot be changed. "
    "Add a third, or demote one."
)


async def ping(request: web.Request) -> web.Response:
    """Answer a ping. The response's headers include the API version that the client should use."""
    await request.app[ENGINE_VERSION].find_api_version()
    headers = {"Cache-Control": "no-cache, no-store, must-revalidate", **GREETING}
    return web.Response(text="OK", headers=headers)


async def version(request: web.Request) -> web.Response:
    details: api.VersionDetails = {
        "ApiVersion": await request.app[ENGINE_VERSION].find_api_version(),
        "MinAPIVersion": MIN_API_VERSION,
        "Os": "linux",
        "Arch": architecture_name(platform.machine()),
        "KernelVersion": platform.release(),
        "GitCommit": "",
        "GoVersion": "",
        "BuildTime": "",
    }
    engine: api.Component = {
        "Name": "Engine",
        "Version": PYSWARM_VERSION,
        "Details": {**details, "Experimental": "false"},
    }
    return json_response(
        api.DaemonVersion(Platform={"Name": "pyswarm"}, Components=[engine], Version=PYSWARM_VERSION, **details)
    )


async def info(request: web.Request) -> web.Response:
    """Return the engine's information, with pyswarm's cluster in the field `Swarm`.

    `docker info` does not show the warnings in `Swarm`. So the engine's field `Warnings` contains these warnings too.
    """
    node = node_of(request)
    engine = await node.engine_info() or without_engine()
    swarm = await _show_local_swarm(node) | _show_data_path_port(node, engine)
    if engine_swarm.is_active(engine):
        swarm["HasDockerSwarm"] = True
    texts = (*node.status().warnings, engine_swarm.WARNING if engine_swarm.is_active(engine) else "")
    own = (f"WARNING: {text}" for text in texts if text)
    warnings = dict.fromkeys([*(engine.get("Warnings") or ()), *own, *swarm.get("Warnings", ())])
    return json_response({**engine, "Swarm": swarm, "Warnings": list(warnings) or None})


async def _show_local_swarm(node: NodeApi) -> api.SwarmInfo:
    """Return the node's membership. If the cluster's state cannot be read, include the error instead."""
    status = node.status()
    peers = [api.Peer(NodeID=peer.node_id, Addr=peer.addr) for peer in status.remote_managers]
    local: api.SwarmInfo = {
        "NodeID": status.node_id,
        "NodeAddr": status.addr,
        "LocalNodeState": status.state,
        "ControlAvailable": status.is_manager,
        "Error": status.error,
        "RemoteManagers": peers or None,
    }
    # Docker has none of the next fields.
    if status.join_progress:
        local["JoinProgress"] = status.join_progress
    if status.state == "inactive" and len(node.link_addresses()) > 1:
        local["HasSeveralAddresses"] = True
    if (probed := status.data_path) is not None:
        local["DataPath"] = {
            "State": probed.state.value,
            "Problems": [item.message for item in probed.problems],
            **omit_zero(IsEncrypted=probed.is_encrypted, Error=probed.error),
        }
    if not status.is_manager:
        return local
    try:
        return {**local, **await _show_membership(node)}
    except PyswarmError as error:
        return {**local, "Error": status.error or error.message}


def _show_data_path_port(node: NodeApi, engine: Mapping[str, Any]) -> api.SwarmInfo:
    """Return the UDP port that this node's networks use or would use, unless it is the usual one.

    Docker has no such field. Workers and machines outside a cluster need it for `pyswarm check`.
    """
    networks = node.networks()
    port = networks[0].settings.data_path_port if networks else engine_swarm.default_ports(engine)[1]
    return {} if port in (0, DATA_PATH_PORT) else {"DataPathPort": port}


async def _show_membership(node: NodeApi) -> api.SwarmInfo:
    await import_late("pyswarm.daemon.wire.cluster")  # it loads some of the manager's modules
    control = node.control()
    cluster, nodes = await control.get_cluster(), await control.list_nodes({})
    managers = sum(member.spec.role is Role.MANAGER for member in nodes)
    shown: api.SwarmInfo = {"Nodes": len(nodes), "Managers": managers, "Cluster": show_cluster(cluster)}
    problems = (
        f"WARNING: {problem}"
        for member in nodes
        if member.id == node.status().node_id and member.description is not None
        for problem in member.description.network_problems
    )
    warnings = [*quorum_warnings(nodes), *rotation_warnings(cluster.root_ca, nodes), *problems]
    return {**shown, **omit_zero(Warnings=warnings)}


def without_engine() -> api.Info:
    return {
        "ID": "",
        "Name": socket.gethostname(),
        "ServerVersion": PYSWARM_VERSION,
        "OSType": "linux",
        "Architecture": platform.machine(),
        "NCPU": os.cpu_count(),
        "Warnings": ["WARNING: this node's Docker Engine does not answer, so this node cannot run tasks"],
    }


def quorum_warnings(nodes: Collection[Node]) -> list[str]:
    """Return a warning if the failure of one more manager would end the quorum. A single manager causes no warning."""
    managers = [node.manager for node in nodes if node.manager is not None]
    reachable = sum(manager.reachability is Reachability.REACHABLE for manager in managers)
    if len(managers) < 2 or reachable > len(managers) // 2 + 1:
        return []
    if reachable == len(managers):
        return [_TWO_MANAGERS]
    return [
        f"WARNING: {reachable} of {len(managers)} managers can be reached: one more failure stops all changes. "
        "`pyswarm status` says how to repair or replace the others."
    ]
