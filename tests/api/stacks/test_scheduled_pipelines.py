"""The pipelines in docs/guides/patched-images.md have the commands that tests/e2e/operations runs."""

import yaml

from tests.support.manual import DOCS, guide_example, read_steps

GUIDE = "patched-images"


def test_scheduled_jobs_run_the_guides_commands_and_wait_for_other_deployments() -> None:
    commands = read_steps((DOCS / f"guides/{GUIDE}.md").read_text())[0].text.splitlines()
    gitlab = yaml.safe_load(guide_example("script:", GUIDE))["patch"]
    github = yaml.safe_load(guide_example("runs-on:", GUIDE))["jobs"]["patch"]
    assert gitlab["script"] == [step["run"] for step in github["steps"] if "run" in step] == commands
    assert gitlab["resource_group"] == yaml.safe_load(guide_example("script:"))["deploy"]["resource_group"]
    assert github["concurrency"] == yaml.safe_load(guide_example("runs-on:"))["jobs"]["deploy"]["concurrency"]
