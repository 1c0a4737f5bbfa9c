"""The cluster's setting EncryptNetworks."""

import pytest

from core.model import ClusterSpec
from pyswarm.daemon.wire.bootstrap import read_init
from pyswarm.daemon.wire.cluster import read_update, show_cluster_spec


@pytest.mark.parametrize("value", [False, True, None])
def test_update_may_repeat_or_omit_the_setting(value: bool | None) -> None:
    current = ClusterSpec(encrypt_networks=value)
    assert read_update(show_cluster_spec(current), current)[0] == current
    assert read_update({"Name": "default"}, current)[0].encrypt_networks is None


@pytest.mark.parametrize("body", [{}, {"Spec": {}}, {"Spec": {"Labels": {}, "EncryptNetworks": None}}])
def test_cluster_of_a_client_that_does_not_know_the_setting_encrypts(body: dict) -> None:
    assert read_init(body).spec.encrypt_networks is True
