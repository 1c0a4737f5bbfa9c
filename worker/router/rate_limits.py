"""HAProxy's rules that limit a client's requests to a route, and its wrong passwords.

A table for each unit counts the accepted requests over a sliding period. An IPv6 client is its network of 64 bits.
At a reload, the old worker sends the tables to the new one, as its only peer.

HAProxy 2.6 can count a request in three tables, and the sampling needs two. So a request counts either as a wrong
password, or as a new login, or for the route's rate.
"""

from core.settings.routes import RATE_UNITS

_WRONG_PASSWORDS_PER_MINUTE = 20
_CLIENT = "var(req.client),ipmask(32,64),hex"

LOCAL_PEER = "  localpeer worker\n"
"""For the global section."""
TABLES = """\
peers reloads
  bind "unix@$SOCKETS/tables" mode 600
  server worker
""" + "".join(
    f"backend rate-{unit}\n  stick-table type string len 52 size 100k expire {2 * seconds}s peers reloads "
    f"store http_req_rate({seconds}s)\n"
    for unit, seconds in RATE_UNITS.items()
)


def _refusal(seconds: int, text: str) -> str:
    return f'http-request deny deny_status 429 hdr Retry-After {seconds} content-type text/plain string "{text}.\\n"'


BEFORE_HASH = f"""\
  acl tries_password req.fhdr(authorization,1) -m found
  http-request set-var(req.guesser) {_CLIENT},concat(:password) if has_password tries_password !is_accepted
  {_refusal(60, "Too many wrong passwords")} \
if {{ var(req.guesser),table_http_req_rate(rate-m) ge {_WRONG_PASSWORDS_PER_MINUTE} }}
"""
AFTER_HASH = "  http-request track-sc0 var(req.guesser) table rate-m if !is_accepted\n"


def route_rules() -> str:
    """Return the rules for `_Target.rate` of `layout.py`. A request that passes the frontend twice counts once."""
    lines = [
        "acl has_rate var(txn.route),field(16,|) -m len gt 0",
        "http-request set-var(req.rate) var(txn.route),field(16,|) if has_rate !is_second_pass !was_held",
        "acl is_limited var(req.rate) -m found",
        "http-request set-var(req.limit) var(req.rate),field(1,/) if is_limited",
        f"http-request set-var-fmt(req.counter) %[{_CLIENT}]:%[var(req.rate),field(3,/)] if is_limited",
    ]
    for unit, seconds in RATE_UNITS.items():
        has_unit = f"{{ var(req.rate) -m sub /{unit}/ }}"
        is_over = f"{{ var(req.counter),table_http_req_rate(rate-{unit}),sub(req.limit) ge 0 }}"
        lines.append(f"{_refusal(seconds, 'Too many requests')} if {has_unit} {is_over}")
        lines.append(f"http-request track-sc0 var(req.counter) table rate-{unit} if {has_unit}")
    return "".join(f"  {line}\n" for line in lines)
