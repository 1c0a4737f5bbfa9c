"""The requests to an ACME server (RFC 8555), with the library `acme`. All calls block, and raise Failure."""

import ssl
import time
from collections.abc import Iterator
from contextlib import contextmanager
from email.utils import parsedate_to_datetime
from functools import cached_property, lru_cache
from typing import Any, NamedTuple

import certifi
import requests
from acme import challenges, client, crypto_util, errors, messages
from cryptography.x509 import AuthorityKeyIdentifier, ExtensionNotFound, load_pem_x509_csr
from josepy.errors import Error as JoseError
from josepy.json_util import encode_b64jose, field
from josepy.jwa import ES256
from josepy.jwk import JWK
from requests.adapters import HTTPAdapter

from core.clock import SECOND
from core.text import printable
from core.words import shortened
from manager.routing.certificates.acme.failure import Cause, Failure, NotFoundYet
from manager.routing.certificates.pem import leaf_of

_TIMEOUT = 20
"""Seconds for each request."""
_NONCE_ATTEMPTS = 3
"""The library repeats each attempt once."""
_LONGEST_POLL = 30.0
"""Seconds: the limit of Retry-After, except for rate limits and outages. ZeroSSL sends a day during a validation."""
_ACCOUNT = "the account"
_LONGEST_DETAIL = 600
_CHECK_PORT = "Check that port 80 is open to the Internet at all A and AAAA addresses of the name"
_ADVICE = {
    "connection": _CHECK_PORT,
    "unauthorized": "Check the name's public DNS records",
    "dns": "Check the name's public DNS records",
    "caa": "Allow this authority in the domain's CAA records",
    "rateLimited": "The next attempt waits for the end of the rate limit",
    "rejectedIdentifier": "Use another name, or give the route your own certificate",
    "invalidContact": "Correct the address with `pyswarm router update --acme-email`",
    "externalAccountRequired": "Run `pyswarm router update --acme-eab-key-id ID --acme-eab-secret SECRET`",
}


class Challenge(NamedTuple):
    url: str
    is_started: bool
    """Whether the authority has been asked to validate it."""
    value: str
    """The content of the TXT record, or of the HTTP response."""


class OrderState(NamedTuple):
    status: str
    """`pending`, `ready`, `processing` or `valid`."""
    url: str
    """The URL for the next step: the authorization, the finalization or the certificate."""


class _NewOrder(messages.NewOrder):
    replaces: str | None = field("replaces", omitempty=True)


class _Adapter(HTTPAdapter):
    """Verifies servers with an SSL context, because `requests` reads roots only from files."""

    def __init__(self, context: ssl.SSLContext) -> None:
        super().__init__()
        self._context = context

    def build_connection_pool_key_attributes(self, request: Any, verify: Any, cert: Any = None) -> Any:
        host, _ = super().build_connection_pool_key_attributes(request, verify, cert)
        return host, {"ssl_context": self._context, "cert_reqs": "CERT_REQUIRED"}

    def cert_verify(self, conn: Any, url: Any, verify: Any, cert: Any) -> None:
        """Add no roots to those of the context."""


@lru_cache(1)
def _context_for(roots: str) -> ssl.SSLContext:
    context = ssl.create_default_context(cadata=roots or None)
    if not roots:
        context.load_verify_locations(certifi.where())  # the host may have no roots
    return context


class Authority:
    """A connection to one directory, for one thread at a time. `roots` and `key` are PEM."""

    def __init__(self, directory: str, roots: str, key: bytes, account_url: str) -> None:
        self._directory = directory
        self._roots = roots
        self._key = JWK.load(key)
        self._network = client.ClientNetwork(self._key, alg=ES256, user_agent="pyswarm", timeout=_TIMEOUT)
        self._network.session.hooks["response"].append(self._note)
        if account_url:
            self._network.account = messages.RegistrationResource(uri=account_url, body=messages.Registration())
        self._status = 0
        self.retry_after = 0.0
        """The seconds that the latest response asks to wait."""

    @property
    def thumbprint(self) -> str:
        return encode_b64jose(self._key.thumbprint())

    def register(self, email: str, eab_key_id: str, eab_key: str) -> tuple[str, str]:
        """Create the key's account, or set its address. Return the URLs of the account and of the terms."""
        with self._translating(_ACCOUNT):
            directory = self._client.directory
            binding = None
            if eab_key_id:
                binding = messages.ExternalAccountBinding.from_data(
                    self._key.public_key(), eab_key_id, eab_key, directory
                )
            request = messages.NewRegistration.from_data(
                email=email or None, terms_of_service_agreed=True, external_account_binding=binding
            )
            self._network.account = None
            response = self._post(directory["newAccount"], request)
            url = response.headers["Location"]
            self._network.account = messages.RegistrationResource(uri=url, body=messages.Registration())
            if tuple(response.json().get("contact") or ()) != request.contact:
                self._post(url, messages.UpdateRegistration(contact=request.contact))
            return url, directory.meta.terms_of_service or ""

    def new_order(self, name: str, replaced: bytes) -> str:
        """Return the URL of a new order. Naming the `replaced` chain exempts a renewal from rate limits (RFC 9773)."""
        with self._translating("the order"):
            directory = self._client.directory
            request = _NewOrder(identifiers=[messages.Identifier(typ=messages.IDENTIFIER_FQDN, value=name)])
            if replaced and "renewalInfo" in directory.to_partial_json():
                # The authority refuses this if another order has replaced the chain, or another account has ordered it.
                try:
                    renewal = request.update(replaces=_renewal_id(replaced))
                    return self._post(directory["newOrder"], renewal).headers["Location"]
                except errors.ConflictError, ExtensionNotFound:
                    pass
                except messages.Error as error:
                    if self._is_temporary(error):
                        raise
            return self._post(directory["newOrder"], request).headers["Location"]

    def read_order(self, url: str) -> OrderState:
        """Return the state of an order. Raise Failure if the order is invalid."""
        with self._translating("the order"):
            order = messages.Order.from_json(self._post(url).json())
            status = order.status.name
            if status == "invalid":
                for authorization in order.authorizations:
                    self._read_authorization(authorization)
                if order.error is not None:
                    raise self._refusal("the order", order.error)
                raise Failure(Cause.REFUSED, "the order has expired: the next attempt makes a new one")
            if status == "pending":
                return OrderState(status, order.authorizations[0])
            return OrderState(status, order.certificate if status == "valid" else order.finalize)

    def read_challenge(self, authorization_url: str, by_dns: bool) -> Challenge:
        """Return the DNS-01 or HTTP-01 challenge. Raise Failure if the validation has failed."""
        with self._translating("the order"):
            authorization = self._read_authorization(authorization_url)
            if authorization.status != messages.STATUS_PENDING:
                return Challenge("", True, "")
            kind = challenges.DNS01 if by_dns else challenges.HTTP01
            for body in authorization.challenges:
                if isinstance(body.chall, kind):
                    return Challenge(body.uri, body.status != messages.STATUS_PENDING, body.validation(self._key))
        raise Failure(Cause.REFUSED, f"the authority offers no {kind.typ} challenge: see the flag --acme-dns-name")

    def start_validation(self, challenge_url: str) -> None:
        with self._translating("the validation"):
            self._post(challenge_url, challenges.HTTP01Response())  # `{}`, as for DNS-01

    def finalize(self, url: str, name: str, key: bytes) -> None:
        with self._translating("the certificate"):
            self._post(url, messages.CertificateRequest(csr=load_pem_x509_csr(crypto_util.make_csr(key, [name]))))

    def download(self, url: str) -> bytes:
        with self._translating("the certificate"):
            return self._post(url).content

    def renewal_time(self, chain: bytes) -> tuple[int, float]:
        """Return a time (ns) in the authority's renewal window (RFC 9773), or 0 if it suggests none.

        Also return the seconds after which to ask again.
        """
        with self._translating("the renewal information"):
            when, again = self._client.renewal_time(chain)
            return int(when.timestamp() * SECOND) if when else 0, again.timestamp() - time.time()

    @cached_property
    def _client(self) -> client.ClientV2:
        self._network.session.mount("https://", _Adapter(_context_for(self._roots)))
        directory = client.ClientV2.get_directory(self._directory, self._network)
        return client.ClientV2(directory, self._network)

    def _post(self, url: str, body: Any = None, attempts: int = _NONCE_ATTEMPTS) -> requests.Response:
        try:
            return self._network.post(url, body, new_nonce_url=self._client.directory["newNonce"])
        except messages.Error as error:
            if error.code != "badNonce" or attempts == 1:
                raise
            return self._post(url, body, attempts - 1)

    def _read_authorization(self, url: str) -> messages.Authorization:
        authorization: messages.Authorization = messages.Authorization.from_json(self._post(url).json())
        if authorization.status == messages.STATUS_INVALID:
            for body in authorization.challenges:
                if body.error is not None:
                    raise self._refusal("the validation", body.error)
        return authorization

    def _note(self, response: requests.Response, **_: object) -> None:
        self._status = response.status_code
        self.retry_after = _seconds_of(response.headers.get("Retry-After", ""))
        if self._status not in (429, 503):
            self.retry_after = min(self.retry_after, _LONGEST_POLL)

    @contextmanager
    def _translating(self, subject: str) -> Iterator[None]:
        try:
            yield
        except messages.Error as error:
            raise self._refusal(subject, error) from None
        except requests.exceptions.SSLError as error:
            raise Failure(
                Cause.UNAVAILABLE,
                f"cannot verify the authority's server {self._directory} ({_root_cause(error)}): give its root "
                "certificate with `pyswarm router update --acme-ca FILE`",
            ) from None
        except requests.RequestException as error:
            raise Failure(
                Cause.UNAVAILABLE,
                f"no valid response from {self._directory} ({_root_cause(error)}): check the URL, and that the "
                "managers can reach it",
            ) from None
        except errors.Error, JoseError, ValueError, LookupError, TypeError, AttributeError:
            raise (NotFoundYet if self._status == 404 else Failure)(
                Cause.UNAVAILABLE,
                f"the response of {self._directory} (HTTP {self._status}) is not valid ACME: check the URL, and the "
                "authority's status page",
                self.retry_after,
            ) from None

    def _refusal(self, subject: str, error: messages.Error) -> Failure:
        code = _code_of(error)
        message = _refusal_message(subject, error, code)
        wait = self.retry_after or (3600 if code == "rateLimited" else 0)
        if self._status == 404 or code == "orderNotReady":
            return NotFoundYet(Cause.UNAVAILABLE, message, wait, code)
        cause = Cause.UNAVAILABLE if self._is_temporary(error) else Cause.REFUSED
        return Failure(cause, message, wait, code)

    def _is_temporary(self, error: messages.Error) -> bool:
        """Return whether the latest response says that the same request may succeed later."""
        return self._status == 429 or self._status >= 500 or _code_of(error) in ("rateLimited", "badNonce")


def _code_of(error: messages.Error) -> str:
    return str(error.typ).rpartition(":")[2]


def _refusal_message(subject: str, error: messages.Error, code: str) -> str:
    one_line = " ".join(str(error.detail or error.title).split())
    detail = printable(shortened(one_line, _LONGEST_DETAIL))
    message = f"the authority refused {subject}: {detail.rstrip('.')}"
    if error.code:
        message += f" ({code})"
    advice = _ADVICE.get(code)
    if subject == _ACCOUNT and code == "unauthorized":
        advice = _ADVICE["externalAccountRequired"]
    if advice:
        message += f". {advice}"
    return message


def _renewal_id(chain: bytes) -> str:
    leaf = leaf_of(chain)
    issuer = leaf.extensions.get_extension_for_class(AuthorityKeyIdentifier).value.key_identifier or b""
    serial = leaf.serial_number.to_bytes(leaf.serial_number.bit_length() // 8 + 1, signed=True)
    return f"{encode_b64jose(issuer)}.{encode_b64jose(serial)}"


def _seconds_of(retry_after: str) -> float:
    """Return the delay in a Retry-After header, which is a number or a date. The library misreads dates' time zones."""
    try:
        if retry_after.isdecimal():
            return float(retry_after)
        return parsedate_to_datetime(retry_after).timestamp() - time.time()
    except ValueError:
        return 0.0


def _root_cause(error: BaseException) -> str:
    while inner := error.__cause__ or error.__context__:
        error = inner
    return printable(shortened(str(error), _LONGEST_DETAIL))
