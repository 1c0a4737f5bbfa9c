"""A stack with options of `docker run` and hooks, on five hosts."""

import pytest

from tests.support.lab.cluster import Cluster
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]
FILE = """
services:
  web:
    image: busybox
    entrypoint: []
    command: [httpd, -f, -h, /www]
    init: true
    read_only: true
    tmpfs: ["/www:exec,size=1%"]
    devices: ["/dev/zero:/dev/mine"]
    post_start:
      - command: sh -c "test -c /dev/mine && hostname > /www/name"
    pre_stop:
      - command: sh -c "for i in 1 2 3 4 5 6; do wget -qO- proxy/name; done; exit 1"
    deploy: {update_config: {order: start-first, monitor: 1ms}}
  proxy:
    image: busybox
    command: nc -ll -p 80 -e nc web 80
    init: true
    deploy: {update_config: {monitor: 1ms}}
"""
"""The hook asks through another service, because an old task itself keeps reaching the old version."""


def test_pre_stop_runs_after_the_task_has_left_the_load_balancer(cluster: Cluster) -> None:
    deploy = ("stack", "deploy", "--detach=false", "--resolve-image=never", "-c", "-", "hooks")
    cluster.pyswarm("m1", *deploy, input=FILE.encode())
    (old,) = cluster.running("hooks_web")
    cluster.pyswarm("m1", "service", "update", "--force", "hooks_web")
    error = wait_for(
        "the old task has stopped", lambda: cluster.api("m1").get(f"/tasks/{old['ID']}")["Status"].get("Err")
    )
    (new,) = cluster.running("hooks_web")
    assert error.partition("exit code 1: ")[2].split() == [new["Status"]["ContainerStatus"]["ContainerID"][:12]] * 6
