"""Backup targets. A target has only the name of its secret, not the credentials."""

from core.model import BackupTarget, BackupTargetSpec
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import Json, show_meta, sorted_by_key


def read_target_spec(body: object) -> BackupTargetSpec:
    fields = Fields(body)
    spec = BackupTargetSpec(fields.text("Name"), fields.labels("Labels"), fields.text("URL"), fields.text("Secret"))
    fields.refuse_others()
    return spec


def show_target(target: BackupTarget) -> Json:
    spec = target.spec
    return {
        **show_meta(target.id, target.meta),
        "Spec": {"Name": spec.name, "Labels": sorted_by_key(spec.labels), "URL": spec.url, "Secret": spec.secret},
    }
