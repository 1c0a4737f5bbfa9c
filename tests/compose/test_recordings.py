"""The recordings for the quick tests are what Compose prints. With PYSWARM_COMPOSE_RECORD=1, this test writes them."""

import json
import os
from collections.abc import Iterator

import pytest

from tests.compose.comparison import printed_by_compose
from tests.compose.samples import DEFINITIONS, ENV_FILES, VALUES, VARIABLES
from tests.support.data.compose_recordings import PATH, ROOT, recordings, write_project

pytestmark = pytest.mark.nightly

Files = dict[str, str]

APP = "services:\n  app: {image: x}\n"
ENV = (
    "\ufeffexport A = 'a $SET' # c\r\n\r\n# it's a comment\r\nB=\"b\\n$A\"\r\nC: c#d #e\r\nD=${NONE:-$SET}\r\nSET\r\n"
    'E="two\nlines"\r\nF=ü \r\n'
)
OWN: dict[str, Files] = {
    "names": {"1.yml": "services:\n  shop.index: {image: x}\n  _a_: {image: x, depends_on: [shop.index]}\n"},
    "override with a comment": {"1.yml": APP, "2.yml": "# nothing yet\n"},
    "empty first file": {"1.yml": "", "2.yml": APP},
    "empty documents": {"1.yml": f"---\n{APP}---\nservices:\n  app: {{user: u}}\n"},
    "IPv6 switched off": {
        "1.yml": APP + "networks:\n  default:\n    enable_ipv6: ${V6:-false}\n"
        "    ipam: {config: [{subnet: 172.29.7.0/24}, {subnet: 'fd00:7::/64'}]}\n"
    },
    "reset and override": {
        "1.yml": "services:\n  app: {image: x, ports: [80], dns: [192.0.2.1], labels: {a: b, c: d}}\n",
        "2.yml": "services:\n  app:\n    ports: !reset []\n"
        "    dns: !override [192.0.2.2]\n    labels: {a: !reset ''}\n",
    },
    "extends and include": {
        "1.yml": "include: [lib/db.yml]\n"
        "services:\n  app:\n    extends: {file: lib/db.yml, service: db}\n    user: u\n",
        "lib/db.yml": "services:\n  db: {image: 'x:${TAG:-0}', volumes: ['./data:/data'], env_file: a.env}\n",
        "lib/.env": "TAG=1\n",
        "lib/a.env": "A=lib\n",
    },
    "interpolation": {
        "1.yml": "services:\n  app:\n    image: x\n    command: ['${EMPTY:-a}', '${EMPTY-a}', '${SET:+$N}', '$$SET', "
        "'${NONE:-${SET}}', '${NONE:-{x}}', '${SET:?a-b}', '$COMPOSE_PROJECT_NAME']\n"
    },
    "words of a command": {"1.yml": "services:\n  app:\n    image: x\n    command: a 'b c' \"d\\\"\" e\\ f '' && g\n"},
    "YAML values": {
        "1.yml": "x-v: &v {A: yes, B: 010, C: 0x1F, D: 1.10, E: 1e3, F: 22:22, G: 1_000, H: TRUE}\n"
        "services:\n  app: {image: x, environment: *v, labels: {<<: *v, A: own}}\n"
    },
    "env file": {"1.yml": "services:\n  app: {image: x, env_file: a.env}\n", "a.env": ENV},
    ".env": {"1.yml": "services:\n  app: {image: x, command: [$A, $B, $C, $D, $E, $F]}\n", ".env": ENV},
    "profiles": {
        "1.yml": APP + "  a: {image: x, profiles: [a]}\n  b: {image: x, profiles: [b]}\n",
        ".env": "COMPOSE_PROFILES=a",
    },
}
REFUSED = {
    "depends_on": "{db: {required: false}}",
    "deploy": "{resources: {limits: {memory: }}, update_config: {delay: 1m30s}}",
    "healthcheck": "{retries: }",
    "user": "",
}
"""Compose accepts these values only on top of some others."""


def projects() -> Iterator[tuple[str, Files]]:
    """Yield the files of each project. Each value of a key is alone in one service, and on top of another in one."""
    yield from OWN.items()
    for key in VALUES:
        values = [value for value in VALUES[key] if value != REFUSED.get(key)]
        first = "".join(f"  s{number}:\n    image: x\n    {key}: {value}\n" for number, value in enumerate(values * 2))
        later = "".join(f"  s{number}:\n    {key}: {value}\n" for number, value in enumerate([*values[1:], values[0]]))
        rest = "  db: {image: db}\n" if "db" in first else ""
        for section in DEFINITIONS.keys() & {key, "secrets" if key == "build" else ""}:
            rest += f"{section}:\n  one: {DEFINITIONS[section][0]}\n  two: {DEFINITIONS[section][1]}\n"
        files = {"1.yml": f"services:\n{first}{rest}", "2.yml": f"services:\n{later}"}
        yield key, files | (ENV_FILES if ".env" in files["1.yml"] else {})
    for section, values in DEFINITIONS.items():
        names = [f"item{number}" for number in range(len(values))]
        uses = ", ".join(f"'{name}:/{name}'" if section == "volumes" else name for name in names)
        defined = "".join(f"  {name}: {value}\n" for name, value in zip(names, values, strict=True))
        text = f"services:\n  app: {{image: x, {section}: [{uses}]}}\n{section}:\n{defined}"
        yield f"section {section}", {"1.yml": text} | (ENV_FILES if ".env" in text else {})


def test_recordings_are_what_compose_prints(tmp_path_factory):
    found = {}
    for name, files in projects():
        root, paths = tmp_path_factory.mktemp("recording").resolve(), sorted(files.keys() & {"1.yml", "2.yml"})
        printed = printed_by_compose(write_project(root, files), paths, VARIABLES)
        found[name] = {"name": name, "paths": paths, "variables": VARIABLES, "files": files}
        found[name]["printed"] = printed and json.loads(printed.replace(str(root), ROOT))
    assert [name for name, item in found.items() if not item["printed"]] == [], "Compose refuses these"
    if os.environ.get("PYSWARM_COMPOSE_RECORD"):
        PATH.write_text("".join(f"{json.dumps(item)}\n" for item in found.values()))
    assert recordings() == found
