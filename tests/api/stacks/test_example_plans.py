"""Each folder in examples/ has a plan on a new cluster. tests/e2e/examples runs them."""

from pathlib import Path

import pytest

from tests.support.memory.volume_agents import VolumeAgents
from tests.support.servers.versions import PROJECT

FILES = sorted(PROJECT.glob("examples/*/*compose.yml"))
VARIABLES = """
ADDRESS=192.0.2.100
CLIENT_ID=wiki
DOMAIN=wiki.test
ISSUER=https://login.test
S3_URL=https://s3.test
VOTE_PASSWORD=password
"""
SECRETS = ("s_s3-keys", "s_db-superuser", "s_db-certificate", "wiki_client-secret", "wiki_cookie-secret")
HAS_CHANGES = 2


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.parent.name)
async def test_example_is_not_refused(pyswarm, cluster, tmp_path: Path, file: Path) -> None:
    agents = VolumeAgents(cluster)
    for name in ("w1", "w2", "w3"):
        await agents.add(name)
    await pyswarm("update", "--release-policy", "safe")
    (tmp_path / "secret").write_text("secret")
    for name in SECRETS:
        await pyswarm("secret", "create", name, str(tmp_path / "secret"))
    (tmp_path / "env").write_text(VARIABLES)
    flags = ("--resolve-image=never", f"--compose-file={file}", f"--env-file={tmp_path}/env")
    result = await pyswarm.run("stack", "plan", *flags, "s")
    assert result.exit == HAS_CHANGES, result.stderr
