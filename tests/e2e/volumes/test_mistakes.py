"""Ordinary mistakes with a stack neither start a second writer nor split its data."""

import pytest

from tests.support.lab.cluster import new_hosts

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]

STACK = """
services:
  db:
    image: busybox
    # Like a database, it needs some seconds to shut down.
    command:
      - sh
      - -c
      - n=-1; trap n=5 TERM; while [ $$n != 0 ]; do echo $$NAME >> /data/writers; n=$$((n-1)); sleep 1; done
    environment: {NAME: "{{.Service.Name}}"}
    volumes: [data:/data]
    deploy: {update_config: {monitor: 1s}}
  web:
    image: busybox
    init: true
    command: sleep 1d
    volumes: [uploads:/uploads]
    deploy: {replicas: 2, update_config: {monitor: 1s}}
volumes: {data: {}, uploads: {}}
"""
DEPLOY = "pyswarm stack deploy --resolve-image=never --detach=false"
NEW_REPOSITORY = "git init -q .. && git add . && git -c user.name=a -c user.email=a@example.test commit -qm $PWD"


def test_mistakes_are_refused_or_announced() -> None:
    with new_hosts(1, 1) as cluster:
        cluster.start_daemons()
        cluster.init()

        def run(project: str, script: str, text: str = STACK) -> tuple[int, str]:
            folder = f"/srv/host/{project}/docker"
            script = f"exec 2>&1; mkdir -p {folder}; cd {folder}; cat > compose.yml; {script}"
            done = cluster.host("m1").run("sh", "-c", script, input=text.encode(), check=False, timeout=300)
            return done.returncode, done.stdout.decode()

        code, output = run("shop", f"{NEW_REPOSITORY} && {DEPLOY}")
        assert code == 0, output
        renamed = STACK.replace("  db:", "  pg:")
        for project, script, text, reason in (
            ("wiki", f"{NEW_REPOSITORY} && {DEPLOY}", STACK, "another Git repository"),
            ("shop", f"CI=true {DEPLOY}", STACK.replace("[data:", "[./data:"), "--project-paths node"),
        ):
            code, output = run(project, script, text)
            assert (code, reason in output) == (1, True), output

        code, output = run("shop", DEPLOY, renamed)
        assert code == 0, output
        writers = cluster.pyswarm("m1", "exec", "docker_pg", "uniq", "/data/writers")
        assert writers.split() == ["docker_db", "docker_pg"]

        cluster.pyswarm("m1", "exec", "docker_web.1", "touch", "/uploads/photo")
        cluster.join("w1", "worker")
        cluster.wait_ready(2)
        cluster.pyswarm("m1", "service", "rebalance", "--all")
        cluster.pyswarm("m1", "service", "scale", "docker_web=3")
        for slot in (1, 2, 3):
            assert cluster.pyswarm("m1", "exec", f"docker_web.{slot}", "ls", "/uploads") == "photo\n"

        _, output = run("shop", "pyswarm leave --force")
        assert output.startswith("WARNING: this node has the data of docker_data"), output
