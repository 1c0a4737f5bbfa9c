import pytest
from hypothesis import given
from hypothesis import strategies as st

from core.errors import InvalidArgument
from pyswarm.client.ssh.address import SshAddress, parse_address


@pytest.mark.parametrize(
    ("text", "address"),
    [
        ("ssh://m1", SshAddress("m1")),
        ("ssh://root@192.0.2.1:2222", SshAddress("192.0.2.1", "root", 2222)),
        (
            "ssh://a.b@corp.example@m_1.example./tmp/p.sock",
            SshAddress("m_1.example.", "a.b@corp.example", None, "/tmp/p.sock"),
        ),
        ("ssh://root@[fe80::1%eth0]:22", SshAddress("fe80::1%eth0", "root", 22)),
    ],
)
def test_address_is_parsed_and_shown_unchanged(text, address):
    assert parse_address(text) == parse_address(text.removeprefix("ssh://")) == address
    assert str(address) == text


@pytest.mark.parametrize("path", ["/", "/run/pyswarm/pyswarm.sock"])
def test_default_socket_is_left_out(path):
    assert str(parse_address(f"ssh://m1{path}")) == "ssh://m1"


@pytest.mark.parametrize(
    "text",
    [
        *(
            "",
            "@m1",
            "root@",
            "-V",
            "root@-V",
            "-l@m1",
            "m1 -V",
            "m1\n",
            "a;b",
            "$a",
            "`a`@m1",
            "m%h",
            "münchen",
            "::1",
        ),
        *("[m1]", "m1:", "m1:0", "m1:65536", "m1:ssh", "m1/a:b", "m1/a b", "m1/%d", "m1?a=b", "tcp://m1"),
    ],
)
def test_invalid_address_is_refused_with_an_example(text):
    with pytest.raises(InvalidArgument, match="write it like ssh://root@"):
        parse_address(f"ssh://{text}")


def test_password_is_refused_and_not_repeated():
    with pytest.raises(InvalidArgument, match="cannot contain a password") as refused:
        parse_address("ssh://root:hunter/2@m1")
    assert "hunter" not in refused.value.message


@given(st.text("a1-@:/[]% .$'\n", max_size=8))
def test_no_part_of_an_accepted_address_is_an_option_or_special_to_a_shell(text):
    try:
        address = parse_address(text)
    except InvalidArgument:
        return
    for part in (address.user, address.host, address.socket):
        assert not part.startswith("-")
        assert not set(part) & set(" $'\n[]")
    assert parse_address(str(address)) == address
