"""A cluster of five hosts that several test files use in turn, because it takes long to create one."""

import os
import warnings
from collections import Counter
from contextlib import ExitStack, suppress
from typing import Any

from core.errors import PyswarmError
from core.settings.routes import ROUTER_NAME
from pyswarm.client.errors import unless_not_found
from pyswarm.client.router import read_router, update_router
from pyswarm.daemon.config import TIMEOUT_FACTOR
from pyswarm.tools.dev import OWN_FOLDER, Host
from tests.support.lab.cluster import ENGINE_SOCKET, Cluster, ignoring_errors, new_hosts
from tests.support.lab.volumes import volumes
from tests.support.servers.engine_api import EngineApi
from tests.support.waiting import wait_for

State = dict[str, Any]
_OBJECTS = ("services", "secrets", "configs", "networks")


class SharedCluster:
    """Each worker process of pytest has its own instance. `take` returns the same cluster every time, or a new cluster
    if a test has damaged the old one."""

    def __init__(self) -> None:
        self._stack = ExitStack()
        self._cluster: Cluster | None = None
        self._new: State = {}
        """The state of the cluster before its first use."""
        self._timeout_factor = ""

    def take(self) -> Cluster:
        """Return a cluster of three managers and two workers that is in the same state as a new one."""
        has_other_timeouts = self._timeout_factor != os.environ[TIMEOUT_FACTOR]
        if self._cluster is None or has_other_timeouts or not self._is_restored(self._cluster):
            self.take_hosts().form()
        assert self._cluster is not None
        if not self._new:
            self._new = _state(self._cluster)
        return self._cluster

    def take_hosts(self) -> Cluster:
        """Return five new hosts. If the caller forms a cluster of them, `take` returns this cluster later."""
        self.close()
        self._timeout_factor = os.environ[TIMEOUT_FACTOR]
        self._cluster = self._stack.enter_context(new_hosts(managers=3, workers=2))
        return self._cluster

    def close(self) -> None:
        """Remove the hosts, so that `take` creates a new cluster."""
        self._cluster, self._new = None, {}
        self._stack.close()

    def _is_restored(self, cluster: Cluster) -> bool:
        """Restore the cluster, and return whether this succeeded. If not, pytest shows the reason in a warning."""
        now: State = {}

        def is_as_new() -> bool:
            now.update(_state(cluster))
            # Missing programs are allowed, because some programs of a new cluster end soon, such as iptables.
            more = [found - new for found, new in zip(now["programs"], self._new["programs"], strict=True)]
            return not any(more) and now | {"programs": 0} == self._new | {"programs": 0}

        try:
            for host in cluster.hosts:
                host.thaw()  # a failed test may have left it frozen, and requests to it would never end
            nodes = cluster.nodes()
            if not self._new:
                return [node["Status"]["State"] for node in nodes.values()] == ["ready"] * len(cluster.hosts)
            if nodes.keys() != self._new["nodes"].keys() or any(n["Status"]["State"] == "down" for n in nodes.values()):
                warnings.warn("The shared cluster is replaced, because nodes are missing or down.", stacklevel=2)
                return False
            _clean(cluster, self._new)
            wait_for("the cluster is as new", ignoring_errors(is_as_new))
        except (PyswarmError, OSError, AssertionError, KeyError) as error:
            changes = "".join(f"\n{key}: {self._new[key]} -> {now[key]}" for key in now if now[key] != self._new[key])
            warnings.warn(f"The shared cluster is replaced: {error}{changes}", stacklevel=2)
            return False
        return True


def _clean(cluster: Cluster, new: State) -> None:
    """Remove what tests have created, and restore the settings of the cluster and its nodes."""
    api = cluster.api("m1")
    for kind in _OBJECTS:
        for found in api.get(f"/{kind}"):
            if _name(found) not in (*new[kind], ROUTER_NAME):  # the router ends with the last route
                api.delete(f"/{kind}/{found.get('ID') or found['Id']}")
    for node in api.get("/nodes"):
        wanted = new["nodes"][node["Description"]["Hostname"]][0]
        if node["Spec"] != wanted:
            api.post(f"/nodes/{node['ID']}/update", wanted, {"version": node["Version"]["Index"]})
    swarm = api.get("/swarm")
    if _settings(swarm) != new["settings"]:
        api.post("/swarm/update", new["settings"], {"version": swarm["Version"]["Index"]})
    if read_router(api)["Spec"] != new["router"]:
        update_router(api, new["router"])
    engines = [EngineApi(host.path(ENGINE_SOCKET)) for host in cluster.hosts]
    for engine in engines:
        for container in engine.containers(all=False):
            # Many containers ignore SIGTERM, and would run until the end of their grace period.
            with suppress(AssertionError):  # it has ended
                engine.request("POST", f"/containers/{container['Id']}/kill")
        for container in engine.containers():
            if "com.docker.swarm.service.name" not in container["Labels"]:  # a test has started it without a service
                engine.request("DELETE", f"/containers/{container['Id']}?force=1")
    wait_for("all containers are removed", lambda: not any(_containers(cluster)))
    for name in volumes(cluster):
        api.delete(f"/pyswarm/volumes/{name}")
    wait_for("all bound volumes are removed", lambda: not volumes(cluster))
    for engine in engines:
        for volume in engine.request("GET", "/volumes")["Volumes"] or ():
            engine.request("DELETE", f"/volumes/{volume['Name']}")
    for path in api.get("/pyswarm/paths"):
        unless_not_found(api.delete, "/pyswarm/paths", {"path": path["Path"]})
    for host in cluster.hosts:
        if any(host.path(OWN_FOLDER).iterdir()):
            host.run("find", OWN_FOLDER, "-mindepth", "1", "-delete")


def _state(cluster: Cluster) -> State:
    """Return what tests may change: objects, settings, nodes, containers, and programs on the hosts."""
    api = cluster.api("m1")
    return {
        **{kind: sorted(_name(found) for found in api.get(f"/{kind}")) for kind in _OBJECTS},
        "settings": _settings(api.get("/swarm")),
        "router": read_router(api)["Spec"],
        "nodes": {name: _node_state(node) for name, node in cluster.nodes().items()},
        "node count": len(api.get("/nodes")),
        "containers": _containers(cluster),
        "programs": [_programs(host) for host in cluster.hosts],
    }


def _containers(cluster: Cluster) -> list[list[str]]:
    return [cluster.containers(host.name, all=True) for host in cluster.hosts]


def _programs(host: Host) -> Counter[str]:
    return Counter(command.partition(" ")[0] for command in host.processes().values())


def _settings(swarm: Any) -> Any:
    """Return the settings without the number of forced rotations, which cannot be reset."""
    spec = swarm["Spec"]
    return {**spec, "CAConfig": {**spec["CAConfig"], "ForceRotate": 0}}


def _node_state(node: Any) -> tuple[Any, ...]:
    manager = node.get("ManagerStatus") or {}
    return node["Spec"], node["Status"], manager.get("Reachability"), node["Description"].get("DataPlane")


def _name(found: Any) -> str:
    name: str = found.get("Name") or found["Spec"]["Name"]
    return name
