"""The cluster's setting EncryptNetworks."""

import pytest

from core.errors import InvalidArgument
from core.model import ClusterSpec
from pyswarm.daemon.wire.cluster import read_update, show_cluster_spec


@pytest.mark.parametrize("value", [False, True])
def test_update_may_repeat_or_omit_the_setting(value: bool) -> None:
    current = ClusterSpec(encrypt_networks=value)
    assert read_update(show_cluster_spec(current), current)[0] == current
    read_update({"Name": "default"}, current)


def test_setting_can_be_turned_on_but_not_off() -> None:
    assert read_update({"EncryptNetworks": True}, ClusterSpec())[0].encrypt_networks
    with pytest.raises(InvalidArgument, match="EncryptNetworks cannot be turned off"):
        read_update({"EncryptNetworks": False}, ClusterSpec(encrypt_networks=True))
