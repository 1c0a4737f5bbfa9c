"""Follows docs/guides/wildcard.md with lexicon, lego, Knot and pebble, and checks what the page promises."""

import base64
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyswarm.tools.dev.init import ENGINE_SOCKET
from tests.e2e.examples.one_server import MACHINE, reader_of
from tests.support.guides import Reader
from tests.support.lab.cluster import Cluster, new_hosts
from tests.support.lab.images import EXAMPLES, build_images, load_images
from tests.support.servers.knot import KEY, run_knot, texts_of
from tests.support.servers.pebble import PROGRAMS, Pebble, run_pebble, served
from tests.support.waiting import wait_for

pytestmark = [
    *(pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)),
    pytest.mark.programs(*PROGRAMS, "knotd", "lego", "sshd"),
]

SITE, PREVIEW = "ana.sites.example.com", "pr-7.preview.example.com"
RECORD = "_acme-challenge.sites.example.com."
WRONG_KEY = base64.b64encode(b"a key that the server never had.").decode()


@pytest.fixture
def base_image(tmp_path: Path) -> str:
    """Return the folder of an image that stands in for the example's base image, and has its requirements already.

    pip runs outside the image, so that it has this machine's settings for the index.
    """
    folder = shutil.copytree(Path(__file__).with_name("lexicon-base"), tmp_path / "lexicon-base")
    pip = (sys.executable, "-m", "pip", "--python=/usr/bin/python3", "install", "--quiet", "--no-compile")
    requirements = EXAMPLES / "wildcard/requirements.txt"
    subprocess.run([*pip, f"--target={folder}/files/opt/lexicon", f"--requirement={requirements}"], check=True)
    build_images(str(folder))
    return str(folder)


@pytest.fixture
def cluster(base_image: str) -> Iterator[Cluster]:
    with new_hosts(1, 0) as cluster:
        load_images(cluster, {"m1": [base_image]})
        m1 = cluster.host("m1")
        m1.path("/run/resolv.conf").write_text(f"nameserver {MACHINE}\n")  # lexicon looks the zone up
        m1.run("mount", "--bind", "/run/resolv.conf", "/etc/resolv.conf")
        cluster.form()
        yield cluster


@pytest.fixture
def pebble(cluster: Cluster) -> Iterator[Pebble]:
    with run_knot(MACHINE), run_pebble(MACHINE, resolver=f"{MACHINE}:53") as pebble:
        yield pebble


@pytest.fixture
def reader(cluster: Cluster, pebble: Pebble, tmp_path: Path) -> Iterator[Reader]:
    # Without --dns.disable-cp, lego would look the zone's name server up in this machine's DNS.
    lego = f"lego --server {pebble.directory} --dns.resolvers {pebble.resolver} --dns.disable-cp"
    with reader_of(cluster, pebble, tmp_path, SITE, PREVIEW) as reader:
        reader.replacements |= {
            "192.0.2.53": MACHINE,
            "YOUR-KEY": KEY,
            "docker build": f"export DOCKER_HOST=unix://{cluster.host('m1').path(ENGINE_SOCKET)}; docker build",
            "stack deploy": "stack deploy --resolve-image never",
            "lego --accept-tos": f"LEGO_CA_CERTIFICATES={pebble.server_certificate} {lego} --accept-tos",
        }
        yield reader


def wait_for_clean_up(reader: Reader) -> None:
    wait_for("the job is removed", lambda: b"pyswarm-acme-" not in reader.run("pyswarm service ls").stdout)
    assert texts_of(RECORD, MACHINE) == []


def check_job_takes_a_value_with_a_leading_dash(cluster: Cluster, reader: Reader) -> None:
    """One in 64 challenges has such a value."""
    settings = f"--volume={reader.laptop.folder}/lexicon.yml:/run/secrets/lexicon.yml"
    for action, texts in (("present", ["-abc"]), ("cleanup", [])):
        job = ("docker", "run", "--rm", "--network=host", "--env=PROVIDER=ddns", settings, "dns-job")
        cluster.host("m1").run(*job, action, RECORD, "-abc")
        assert texts_of(RECORD, MACHINE) == texts


def check_wrong_key_is_reported_and_can_be_corrected(reader: Reader) -> None:
    """This needs a new name, because the authority may reuse the validation of an earlier one."""
    reader.do(f"sed 's|{KEY}|{WRONG_KEY}|' ../lexicon.yml | pyswarm secret update lexicon.yml -")
    deploy = "sed s/sites/blogs/ ../sites/compose.yml | pyswarm stack deploy --resolve-image never -c- blogs"
    output = " ".join(reader.do(deploy, exit_code=1).split())
    assert "the DNS job could not add" in output
    assert "signature" in output
    assert WRONG_KEY not in output
    reader.do("pyswarm secret update lexicon.yml ../lexicon.yml")
    assert "valid until" in reader.do("pyswarm cert renew '*.blogs.example.com'")


def test_guide_works_as_written(cluster: Cluster, pebble: Pebble, reader: Reader) -> None:
    m1 = cluster.host("m1")
    reader.follow("wildcard", {}, sections=("1.", "2.", "3."))
    assert pebble.orders == 2
    wait_for_clean_up(reader)
    assert "is used by the DNS-01 job" in reader.do("pyswarm image rm dns-job", exit_code=1)
    check_job_takes_a_value_with_a_leading_dash(cluster, reader)
    check_wrong_key_is_reported_and_can_be_corrected(reader)
    wait_for_clean_up(reader)

    orders = pebble.orders
    reader.follow("wildcard", {}, sections=("One certificate",))
    other = "pr-8.preview.example.com"
    reader.do(f"DOMAIN={other} pyswarm stack deploy --resolve-image never -c ../preview/compose.yml shop-pr-8")
    first, (task,) = served(m1, PREVIEW, pebble), cluster.running("shop-pr-7_web")
    assert (served(m1, other, pebble), pebble.orders) == (first, orders + 1)

    reader.follow("wildcard", {}, sections=("Renew",))
    wait_for("the new certificate", lambda: first not in {served(m1, name, pebble) for name in (PREVIEW, other)})
    assert [running["ID"] for running in cluster.running("shop-pr-7_web")] == [task["ID"]]
