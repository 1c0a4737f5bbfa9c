"""A push over a thin line to the only other node."""

import os

import pytest

from pyswarm.client.images.upload import store_image
from pyswarm.client.progress.report import Line
from tests.support.data.pushes import build_of
from tests.support.lab.cluster import new_hosts
from tests.support.lab.links import far_away

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]

RATE = 100_000
LAYERS = 4
LAYER_SIZE = 4_000_000
"""Each layer gets 25 kB/s. The push needs longer than twice the time after which a holder is late."""


def test_push_lasts_while_bytes_arrive_and_shows_them() -> None:
    build = build_of(*(os.urandom(LAYER_SIZE) for _ in range(LAYERS)))
    lines: list[Line] = []
    with new_hosts(1, 1) as cluster:
        for host in cluster.hosts:  # BBR, the default of some kernels, floods the short queue, and breaks sessions
            host.run("sysctl", "-w", "net.ipv4.tcp_congestion_control=reno")
        cluster.form()
        with far_away("w1", 40, rate=RATE):
            image = store_image(cluster.api("m1"), "web", build.digest, build.blobs, lines.extend)
    texts = list(dict.fromkeys(line.text for line in lines))
    print("\n".join(texts))
    assert image["Copies"] == 2
    assert any("w1 has" in text and "KiB/s" in text for text in texts)
