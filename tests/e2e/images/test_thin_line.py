"""A push over a thin line to the only other node."""

import os

import pytest

from pyswarm.client.images.upload import store_image
from pyswarm.client.progress.report import Line
from tests.support.data.pushes import build_of
from tests.support.lab.cluster import daemon_logs, new_hosts
from tests.support.lab.links import far_away

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(900)]

RATE = 100_000
LAYERS = 6
LAYER_SIZE = 2_700_000
"""The push needs longer than twice the time after which a holder is late."""


@pytest.mark.parametrize("queue", [0.2, 3.0], ids=["short queue", "long queue"])
def test_push_lasts_while_bytes_arrive_and_breaks_no_session(queue: float) -> None:
    build = build_of(*(os.urandom(LAYER_SIZE) for _ in range(LAYERS)))
    lines: list[Line] = []
    with new_hosts(1, 1) as cluster:
        for host in cluster.hosts:  # like CUBIC, the default of most kernels, it fills a long queue
            host.run("sysctl", "-w", "net.ipv4.tcp_congestion_control=reno")
        cluster.form()
        with far_away("w1", 40, rate=RATE, queue=queue):
            image = store_image(cluster.api("m1"), "web", build.digest, build.blobs, lines.extend)
        assert "no session" not in daemon_logs()
    texts = list(dict.fromkeys(line.text for line in lines))
    print("\n".join(texts))
    assert image["Copies"] == 2
    assert any("w1 has" in text and "KiB/s" in text for text in texts)
