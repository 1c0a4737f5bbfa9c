"""Test cases with docker-compose."""

import subprocess
import urllib.request

import pytest

NAME = "composed"
"""No other client uses this name, because Docker removes a stack's network only after a delay."""
PROJECT = """
services:
  web:
    image: busybox
    command: sh -c 'mkdir -p /www && echo hello > /www/index.html && exec httpd -f -p 80 -h /www'
    ports: ["18080:80"]
    volumes: ["data:/data"]
  client:
    image: busybox
    command: sleep 600
    depends_on: [web]
volumes:
  data: {}
"""


@pytest.fixture
def compose(tmp_path):
    (tmp_path / "docker-compose.yml").write_text("version: '3.8'" + PROJECT)

    def run(*arguments):
        command = ["docker-compose", "-p", NAME, *arguments]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120)
        assert done.returncode == 0, done.stderr
        return done.stdout

    run("up", "-d")
    yield run
    run("down", "-v")


def test_up_publishes_a_port(compose):
    assert urllib.request.urlopen("http://127.0.0.1:18080/", timeout=30).read() == b"hello\n"


def test_service_can_be_reached_by_its_name(compose):
    assert compose("exec", "-T", "client", "wget", "-q", "-O", "-", "http://web/") == "hello\n"


def test_ps_lists_the_containers(compose):
    assert len(compose("ps", "-q").split()) == 2


def test_scale_adds_a_container(compose):
    compose("up", "-d", "--scale", "client=2")
    assert len(compose("ps", "-q", "client").split()) == 2


def test_down_removes_containers_networks_and_volumes(compose):
    compose("down", "-v")
    for kind, arguments in {"container": ["-a"], "network": [], "volume": []}.items():
        listed = subprocess.run(
            ["docker", kind, "ls", *arguments, "--format", "{{json .}}"], capture_output=True, text=True
        )
        assert listed.returncode == 0, listed.stderr
        assert NAME not in listed.stdout
