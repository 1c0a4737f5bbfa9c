"""The cluster's setting EncryptNetworks, which only `init` sets."""

import pytest

from core.errors import InvalidArgument
from core.model import ClusterSpec
from pyswarm.daemon.wire.cluster import read_update, show_cluster_spec


@pytest.mark.parametrize("value", [False, True])
def test_update_may_repeat_or_omit_the_setting_but_not_change_it(value: bool) -> None:
    current = ClusterSpec(encrypt_networks=value)
    assert read_update(show_cluster_spec(current), current)[0] == current
    read_update({"Name": "default"}, current)
    with pytest.raises(InvalidArgument, match="EncryptNetworks cannot be changed"):
        read_update({"EncryptNetworks": not value}, current)
