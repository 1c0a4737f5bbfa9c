"""A stack with one service on each executor, for tests of `stack run` and `cp`."""

from tests.support.lab.cluster import Cluster

SERVICES = {"engine": "m1", "native": "w1"}
"""The services of the stack shop, and their hosts."""


def compose_file(hosts: dict[str, str] = SERVICES) -> str:
    services = (
        f"""
  {name}:
    image: busybox
    command: [sleep, 1d]
    stop_grace_period: 1s
    environment: {{NAME: {name}}}
    volumes: ["{name}:/data"]
    deploy: {{placement: {{constraints: [node.hostname=={host}]}}}}"""
        for name, host in hosts.items()
    )
    return f"services:{''.join(services)}\nvolumes: {{engine: {{}}, native: {{}}}}\n"


def deploy_shop(cluster: Cluster, hosts: dict[str, str] = SERVICES) -> None:
    flags = ("--detach", "--resolve-image=never", "-c", "-")
    cluster.pyswarm("m1", "stack", "deploy", *flags, "shop", input=compose_file(hosts).encode())
    for name in hosts:
        cluster.wait_running(f"shop_{name}", 1)


def jobs(cluster: Cluster, manager: str = "m1") -> list[str]:
    """Return the names of the jobs of `stack run`."""
    names = (service["Spec"]["Name"] for service in cluster.api(manager).get("/services"))
    return [name for name in names if "-run-" in name]
