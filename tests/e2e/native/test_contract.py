"""The native executor passes the contract with runc too. tests/e2e/engine/test_executor_contract.py uses crun."""

import pytest

from core.linux.cgroups import Layout, layout
from tests.support.contract.sandbox import PURE_CGROUPS, failures

pytestmark = [pytest.mark.lab, pytest.mark.nightly, pytest.mark.timeout(1800)]

HIDE_CRUN = "mkdir /run/b; ln -s /usr/sbin/* /run/b; ln -sf /usr/bin/* /run/b; rm /run/b/crun; export PATH=/run/b"


def check(setup: str) -> None:
    failed = [text for text in failures("native", setup).values() if text]
    assert not failed, "\n".join(failed)


def test_contract_holds_with_runc_on_cgroups_of_one_version() -> None:
    check(f"{PURE_CGROUPS}; {HIDE_CRUN}")


def test_contract_holds_on_hybrid_cgroups_which_crun_refuses() -> None:
    if layout() is not Layout.HYBRID:
        pytest.skip("this machine has no hybrid cgroups with a controller in the tree of v2")
    check("")
