"""`stack config`, which needs no daemon."""

import codecs
import subprocess

import pytest

from tests.support.commands.pyswarm_cli import COMMAND

# As `docker compose config` prints it.
COMPOSE_CONFIG = """\
name: demo
services:
  web:
    command: null
    depends_on:
      db: {condition: service_healthy, required: true}
    deploy: {resources: {limits: {cpus: 0.5, memory: "67108864"}}, placement: {}}
    entrypoint: null
    environment: {PRICE: 5$$}
    image: nginx
    networks: {default: null}
    ports:
      - {mode: ingress, host_ip: 127.0.0.1, target: 80, published: "8080", protocol: tcp}
    volumes:
      - {type: volume, source: data, target: /data, volume: {}}
  db: {image: postgres, networks: {default: null}}
networks: {default: {name: demo_default, ipam: {}}}
volumes: {data: {name: demo_data}}
"""


def config(text: bytes, *arguments: str) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run([*COMMAND, "stack", "config", "-c", "-", *arguments], input=text, capture_output=True)


def test_config_reproduces_its_own_output():
    first = config(COMPOSE_CONFIG.encode())
    assert (first.returncode, first.stderr) == (0, b"")
    assert b"PRICE: 5$$\n" in first.stdout
    assert config(first.stdout).stdout == first.stdout


def test_variables_are_kept_with_the_flag_skip_interpolation():
    printed = config(b"services: {a: {image: 'x:${TAG:-1}', deploy: {replicas: $N}}}", "--skip-interpolation")
    assert b"image: x:${TAG:-1}\n" in printed.stdout
    assert b"replicas: $N\n" in printed.stdout


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_standard_input_can_have_a_byte_order_mark(encoding):
    assert config("services: {a: {image: ü}}".encode(encoding)).stdout.decode().endswith("image: ü\n")


def test_standard_input_that_is_not_text_is_refused():
    result = config(codecs.BOM_UTF8 + b"\xff")
    assert result.returncode == 1
    assert result.stderr == b"cannot read the compose file from standard input: it is not UTF-8 text\n"


def test_project_is_found_without_the_flag_for_files(tmp_path):
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/compose.yaml").write_text("services: {a: {image: '$COMPOSE_PROJECT_NAME:$TAG'}}")
    (tmp_path / "shop/compose.override.yaml").write_text("services: {a: {user: u}}")
    (tmp_path / "test.env").write_text("TAG=2")
    command = [*COMMAND, "stack", "config", "--project-directory", "shop", "--env-file", "test.env"]
    printed = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
    assert printed.stdout == "services:\n  a:\n    image: shop:2\n    user: u\n", printed.stderr
