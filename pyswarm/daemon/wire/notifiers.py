"""Receivers of messages. Docker's API does not have them."""

from core.model import Notifier, NotifierSpec
from pyswarm.common import api
from pyswarm.common.json_objects import omit_zero
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import optional_time, show_meta, sorted_by_key


def read_notifier_spec(body: object) -> NotifierSpec:
    fields = Fields(body)
    spec = NotifierSpec(
        name=fields.text("Name"),
        labels=fields.labels("Labels"),
        url=fields.text("URL"),
        is_heartbeat=fields.flag("Heartbeat"),
        team=fields.text("Team"),
    )
    fields.refuse_others()
    return spec


def show_notifier(notifier: Notifier) -> api.Notifier:
    """Return the receiver. `notifier` must be a result of `without_url`, which leaves only the URL's scheme."""
    spec = notifier.spec
    return {
        **show_meta(notifier.id, notifier.meta),
        "Spec": {
            "Name": spec.name,
            "Labels": sorted_by_key(spec.labels),
            "Heartbeat": spec.is_heartbeat,
            **omit_zero(Team=spec.team),
        },
        "Scheme": spec.url,
        "Problems": [alert.title for alert in notifier.alerts],
        "Queued": len(notifier.queue),
        **omit_zero(Error=notifier.error, SentAt=optional_time(notifier.sent_at)),
    }
