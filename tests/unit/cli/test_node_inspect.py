"""The output of `node inspect --pretty`."""

from pyswarm.cli.node.inspect import pretty_node


def test_node_that_still_trusts_the_replaced_root_is_shown() -> None:
    node = {
        "ID": "n1",
        "CreatedAt": "2026-01-01T00:00:00Z",
        "Spec": {"Availability": "active"},
        "Status": {"State": "ready"},
        "Description": {"TLSInfo": {"CertIssuerSubject": "subject", "CertIssuerPublicKey": "key"}},
    }
    assert " Issuer Subject:\tsubject" in list(pretty_node(node))
