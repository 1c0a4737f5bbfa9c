"""A project with bind mounts in a lab host's own folder."""

from pyswarm.tools.dev import OWN_FOLDER, Host
from tests.support.lab.cluster import Cluster

PROJECT = f"{OWN_FOLDER}/shop"
_SERVICE = (
    "image: busybox, command: [sh, -c, 'hostname >> /data/starts; exec sleep 1d'], stop_grace_period: 0s, "
    "deploy: {restart_policy: {delay: 0s}, update_config: {monitor: 1ms}}"
)


def write_project(host: Host, **mounts: str) -> None:
    """Write a compose file with one service for each mount. Each start adds a line to /data/starts, if possible."""
    host.path(PROJECT).mkdir(exist_ok=True)
    services = "".join(f"  {name}: {{{_SERVICE}, volumes: ['{mount}']}}\n" for name, mount in mounts.items())
    host.path(f"{PROJECT}/compose.yml").write_text(f"services:\n{services}")


def stack(host: Host, command: str, *flags: str, folder: str = PROJECT, check: bool = True) -> str:
    """Run `stack deploy` or `stack plan` for the stack `shop` on the host, and return the output."""
    arguments = ("--resolve-image=never", "-c", f"{folder}/compose.yml", *(flags or ["--detach"]), "shop")
    done = host.run("pyswarm", "stack", command, *arguments, check=check and command != "plan", timeout=120)
    return (done.stdout + done.stderr).decode()


def places(cluster: Cluster, service: str, count: int) -> list[str]:
    """Wait until the service has `count` running tasks, and return their hosts."""
    names = {node["ID"]: name for name, node in cluster.nodes().items()}
    return sorted(names[task["NodeID"]] for task in cluster.wait_running(service, count))
