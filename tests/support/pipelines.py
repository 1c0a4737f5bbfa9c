"""Reads the jobs of the pipelines in docs/guides/ci.md, without the steps that install programs."""

import re

import yaml

from tests.support.manual import DOCS, guide_example

_KEYS = {"GitHub": "id-token: write", "GitLab": "id_tokens:", "Forgejo": "enable-openid-connect"}
"""A text that only this provider's pipeline has."""
PROVIDERS = tuple(_KEYS)


def script_of(provider: str, ref_type: str) -> str:
    """Return the commands that run for a `branch` or a `tag`. They read the variable CLUSTER."""
    pipeline = yaml.safe_load(guide_example(_KEYS[provider], "ci"))
    if provider == "GitLab":
        job = pipeline["production" if ref_type == "tag" else "staging"]
        commands = [*pipeline["default"]["before_script"], *job["script"]]
    else:
        steps = pipeline["jobs"]["deploy"]["steps"]
        conditions = (None, f"github.ref_type == '{ref_type}'")
        commands = [step["run"] for step in steps if "run" in step and step.get("if") in conditions]
    script = "\n".join(command for command in commands if not command.startswith("uv "))
    return script.replace("${{ vars.CLUSTER }}", "$CLUSTER")


def claims_of(provider: str) -> dict[str, list[str]]:
    """Return the claims that the page's table gives the users for a `branch` and for a `tag`, as KEY=VALUE."""
    (row,) = re.findall(rf"(?m)^\| {provider} \|.*", (DOCS / "guides/ci.md").read_text())
    *_, branch, tag, _ = row.split("|")
    return {"branch": re.findall("`(.*?)`", branch), "tag": re.findall("`(.*?)`", tag)}
