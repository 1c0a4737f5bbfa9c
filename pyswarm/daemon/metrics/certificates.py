"""The metrics of the certificates that routes use, which each manager exports."""

from collections.abc import Iterator

from prometheus_client.core import GaugeMetricFamily
from prometheus_client.metrics_core import Metric

from core.clock import SECOND
from core.model import Certificate
from manager.certificates.choice import expires_soon
from manager.store import View

_HELP = {
    "expiry_timestamp_seconds": "When the certificate expires; absent until it is issued",
    "expires_soon": "Whether the certificate has expired, or has less than 14 days and a sixth of its lifetime left",
    "failing": "Whether the last attempt to issue, renew or read the certificate has failed",
}


def certificate_metrics(view: View, now: int) -> Iterator[Metric]:
    expiry, soon, failing = (
        GaugeMetricFamily(f"swarm_route_certificate_{name}", text, labels=["certificate", "issuer"])
        for name, text in _HELP.items()
    )
    for certificate in view.all(Certificate):
        if certificate.is_used:
            labels = [certificate.spec.name, certificate.spec.issuer]
            failing.add_metric(labels, bool(certificate.error))
            if certificate.chain:
                expiry.add_metric(labels, certificate.not_after // SECOND)
                soon.add_metric(labels, expires_soon(certificate, now))
    yield from (expiry, soon, failing)
