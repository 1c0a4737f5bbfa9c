"""The checks of addresses and settings, the backoff, and the time of renewals."""

from dataclasses import replace
from itertools import accumulate

import pytest

from core.clock import SECOND
from core.errors import InvalidArgument
from core.model import AcmeSettings
from core.settings.acme import LETS_ENCRYPT_TERMS, missing_setting, resolver_address, uses_dns_challenge
from manager.routing.certificates.acme.addresses import Probe, Response, check_records, check_responses
from manager.routing.certificates.acme.failure import Cause, Failure, delay_after
from manager.routing.certificates.acme.renewal import default_renewal
from manager.routing.certificates.acme.validation import validate_acme_settings

DAY = 86400 * SECOND
NODE, OTHER_NODE, OUTSIDE, V6 = "10.0.0.1", "10.0.0.2", "203.0.113.9", "2001:db8::1"
ROUTER, OTHER, REDIRECT, NONE, NO_ROUTE = map(Probe, Response)


@pytest.mark.parametrize(
    "responses",
    [
        {NODE: ROUTER},
        {OUTSIDE: ROUTER, V6: ROUTER},
        {NODE: ROUTER, OTHER_NODE: NONE},
        {OUTSIDE: ROUTER, V6: NO_ROUTE},
        {OUTSIDE: ROUTER, "203.0.113.10": NONE},
        {NODE: ROUTER, V6: NONE},
        {},
    ],
    ids=["a node", "a balancer", "a node is off", "IPv6 only outside", "off behind NAT", "off with AAAA", "no check"],
)
def test_addresses_that_lead_to_the_routers_are_accepted(responses):
    check_responses("a.example.com", responses, {NODE, OTHER_NODE})


@pytest.mark.parametrize(
    ("responses", "message"),
    [
        ({NODE: NONE}, "10.0.0.1, which is a node, but nothing responds"),
        ({NODE: ROUTER, OTHER_NODE: OTHER}, "10.0.0.2, which is a node, but another server"),
        ({OUTSIDE: NONE}, "--acme-public-address 203.0.113.9`; if it changes, use --no-acme-dns-check"),
        ({NODE: NONE, OUTSIDE: OTHER}, "203.0.113.9, but another server"),
        ({NODE: ROUTER, OUTSIDE: REDIRECT}, "203.0.113.9, but port 80 redirects"),
        ({OUTSIDE: ROUTER, V6: OTHER}, "AAAA record"),
        ({V6: NO_ROUTE}, "AAAA record"),
    ],
)
def test_an_address_that_leads_elsewhere_is_named(responses, message):
    with pytest.raises(Failure, match=message):
        check_responses("a.example.com", responses, {NODE, OTHER_NODE})


def test_private_addresses_suggest_split_horizon_dns_only_for_a_public_authority():
    check_records("a.example.com", [NODE], must_be_public=False)
    with pytest.raises(Failure, match="--acme-resolver"):
        check_records("a.example.com", [NODE], must_be_public=True)


def test_at_most_five_validations_fail_within_an_hour():
    starts = accumulate(delay_after(Failure(Cause.REFUSED, ""), repeats, 0) for repeats in range(10))
    assert 1 + sum(start <= 3600 * SECOND for start in starts) == 5


def test_the_backoff_has_jitter_and_a_limit_and_never_undercuts_retry_after():
    outage = Failure(Cause.UNAVAILABLE, "")
    assert [delay_after(outage, 10**6, random) / SECOND for random in (0, 0.5)] == [600, 675]
    assert delay_after(Failure(Cause.UNAVAILABLE, "", 9000), 0, 0) == 9000 * SECOND
    assert delay_after(Failure(Cause.UNAVAILABLE, "", float("inf")), 0, 0) == 7 * DAY


@pytest.mark.parametrize(("lifetime", "now", "renewal"), [(90, 0, 60), (6, 0, 3), (90, 70, 80)])
def test_the_default_renewal_follows_the_lifetime_and_is_in_the_future(lifetime, now, renewal):
    assert default_renewal(0, lifetime * DAY, now * DAY) == renewal * DAY


def test_a_certificate_that_arrives_expired_is_not_renewed_at_once():
    assert default_renewal(0, DAY, 2 * DAY) == 2 * DAY + 3600 * SECOND


def test_the_request_for_consent_names_the_terms():
    assert LETS_ENCRYPT_TERMS in missing_setting(AcmeSettings(), "a.example.com")


def test_wildcards_and_chosen_names_use_dns_01():
    settings = AcmeSettings(dns_names=("*.lan.example.com",))
    names = ("*.example.com", "a.b.lan.example.com", "a.example.com")
    assert [uses_dns_challenge(settings, name) for name in names] == [True, True, False]


def test_a_resolver_can_have_a_port():
    assert [resolver_address(text) for text in ("::1", "[::1]:54", "10.0.0.1:54")] == [
        ("::1", 53),
        ("::1", 54),
        (NODE, 54),
    ]


@pytest.mark.parametrize(
    "values",
    [
        {"directory": "http://ca.example.com/dir"},
        {"directory": "https://user:password@ca.example.com/dir"},
        {"directory": "https://ca.example.com:x/dir"},
        {"directory": "https://ca.example.com/\n"},
        {"email": "nobody"},
        {"email": "a@example.com,b@example.com"},
        {"ca": "text"},
        {"ca": "-----BEGIN PRIVATE KEY-----"},
        {"eab_key_id": "id"},
        {"dns_image": "two words"},
        {"dns_secrets": ("../key",)},
        {"dns_secrets": ("key", "key")},
        {"dns_env": ("NAME",)},
        {"dns_names": ("a b",)},
        {"dns_names": ("a",) * 101},
        {"resolvers": ("dns.example.com",)},
        {"resolvers": ("10.0.0.1:0",)},
        {"public_addresses": ("10.0.0.0/8",)},
    ],
    ids=lambda values: str(values)[:50],
)
def test_invalid_settings_are_refused(values):
    valid = AcmeSettings("https://ca.example.com:8443/dir", "o'b+x@example.com", dns_env=("A=",), resolvers=(V6,))
    validate_acme_settings(valid)
    with pytest.raises(InvalidArgument):
        validate_acme_settings(replace(valid, **values))
