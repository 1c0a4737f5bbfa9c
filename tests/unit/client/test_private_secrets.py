"""The mode and the owner of a password file that a program accepts only if it is private."""

from pathlib import Path

import pytest

from pyswarm.client.compose.load import load
from pyswarm.client.compose.services import service_body
from pyswarm.client.deployment.private_secrets import make_secrets_private

FILE = """
services:
  search: {environment: [ELASTIC_PASSWORD_FILE=/run/secrets/word], %s}
secrets: {word: {external: true}, other: {external: true}}
"""


@pytest.mark.parametrize(
    ("keys", "owner", "mode"),
    [
        ("image: 'docker.elastic.co/elasticsearch/elasticsearch:8', secrets: [word]", "1000", 0o400),
        ("image: elasticsearch, user: '7:0', secrets: [{source: other, target: /run/secrets/word}]", "7", 0o400),
        ("image: elasticsearch, secrets: [{source: word, uid: '8'}]", "8", 0o400),
        ("image: elasticsearch, secrets: [{source: word, mode: 0o600}]", "0", 0o600),
        ("image: elasticsearch, secrets: [other]", "0", 0o444),
        ("image: elasticsearch, entrypoint: [sh], secrets: [word]", "0", 0o444),
        ("image: exporter, secrets: [word]", "0", 0o444),
    ],
)
def test_only_a_file_that_would_be_refused_changes(tmp_path: Path, keys: str, owner: str, mode: int):
    (tmp_path / "compose.yaml").write_text(FILE % keys)
    stack = load([str(tmp_path / "compose.yaml")], {}, name="s")
    spec = service_body(stack, "s", "search")
    make_secrets_private([spec], stack)
    (secret,) = spec["TaskTemplate"]["ContainerSpec"]["Secrets"]
    assert (secret["File"]["UID"], secret["File"]["Mode"]) == (owner, mode)
