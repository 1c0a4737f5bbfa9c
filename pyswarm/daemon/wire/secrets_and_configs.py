"""Secrets and configs with their specs. A secret's data is never shown."""

import base64
import binascii

from core.errors import InvalidArgument
from core.model import Config, ConfigSpec, Secret, SecretSpec
from pyswarm.common import api
from pyswarm.common.json_objects import omit_zero
from pyswarm.daemon.wire.fields import Fields
from pyswarm.daemon.wire.json_types import show_meta, sorted_by_key


def read_secret_spec(body: object) -> SecretSpec:
    fields = Fields(body)
    fields.refuse("Driver")
    return SecretSpec(
        name=fields.text("Name"),
        labels=fields.labels("Labels"),
        data=read_base64(fields),
        templating=_read_templating(fields),
    )


def read_config_spec(body: object) -> ConfigSpec:
    fields = Fields(body)
    return ConfigSpec(
        name=fields.text("Name"),
        labels=fields.labels("Labels"),
        data=read_base64(fields),
        templating=_read_templating(fields),
    )


def read_new_data(body: object) -> tuple[bytes, bool]:
    """Return the data of a new version, and whether services keep using the old version.

    The body is `{"Data": ..., "KeepServices": true}`.
    """
    fields = Fields(body)
    data, keep_services = read_base64(fields), fields.flag("KeepServices")
    fields.refuse_others()
    return data, keep_services


def show_secret(secret: Secret) -> api.Secret:
    return _show(secret, {})


def show_config(config: Config) -> api.Secret:
    return _show(config, {"Data": base64.b64encode(config.spec.data).decode()})


def _show(item: Secret | Config, data: api.SecretSpec) -> api.Secret:
    return {
        **show_meta(item.id, item.meta),
        "Revision": item.revision,  # not in Docker's API
        **omit_zero(SupersededBy=item.superseded_by),  # the next version's id; not in Docker's API
        "Spec": _show_spec(item.spec, data),
    }


def _show_spec(spec: SecretSpec | ConfigSpec, data: api.SecretSpec) -> api.SecretSpec:
    return {
        "Name": spec.name,
        "Labels": sorted_by_key(spec.labels),
        **data,
        **omit_zero(Templating=spec.templating and {"Name": spec.templating}),
    }


def read_base64(fields: Fields, key: str = "Data") -> bytes:
    try:
        return base64.b64decode(fields.text(key), validate=True)
    except binascii.Error, ValueError:
        raise InvalidArgument(f"{key} must be base64") from None


def _read_templating(fields: Fields) -> str:
    templating = fields.child("Templating")
    if templating is None:
        return ""
    templating.refuse("Options")
    return templating.text("Name")
