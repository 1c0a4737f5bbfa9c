"""A project that was written for Compose, as its container sees it."""

from pathlib import Path

import pytest

from tests.support.lab.cluster import Cluster
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]
FILES = {
    "compose.yaml": """
services:
  app:
    image: busybox
    command: sh -c 'echo "$$URL|$$SUBJECT|$$SLOT"'
    environment: {SUBJECT: "{{ .Title }}", SLOT: "{{.Task.Slot}}"}
    restart: "no"
""",
    "compose.override.yaml": "services: {app: {env_file: app.env}}",
    "app.env": 'export URL="pg://${HOST}/x" # the database\n',
    ".env": "HOST=db\n",
}


def test_container_gets_the_values_that_compose_would_give_it(cluster: Cluster, tmp_path: Path) -> None:
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    flags = ("--resolve-image=never", "--project-directory", str(tmp_path), "project")
    cluster.pyswarm("m1", "stack", "deploy", "--detach=false", *flags)
    output = wait_for("the task's output", lambda: cluster.pyswarm("m1", "service", "logs", "--raw", "project_app"))
    assert output.strip() == "pg://db/x|{{ .Title }}|1"
    assert cluster.pyswarm("m1", "stack", "plan", *flags).strip() == "No changes."
