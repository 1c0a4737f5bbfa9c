"""Writes a layout as HAProxy's configuration.

The configuration is valid for HAProxy 2.6 to 3.5. Its paths are relative to the folder of the router task, except
those of servers' sockets: from 3.4 on, the worker leaves that folder after its start.
"""

import re
from collections.abc import Iterable, Iterator, Mapping

from core.model.router_messages import RouterSettings
from core.settings.proxy_protocol import DRAINED
from core.settings.routes import CHALLENGE_PATH, H2C, HEALTH_PATH, HTTPS, LOCAL_HEALTH_PATH
from worker.router import holding, rate_limits, sampling, streams
from worker.router.layout import PEERS, Layout, Server, networks_of

FOLDER = "/run/pyswarm-router"
"""The task's folder in its container. HAProxy's variable SOCKETS can name another folder for the sockets."""
CONFIG_FOLDER, SOCKET_FOLDER = "config", "sockets"
CONFIG = f"{CONFIG_FOLDER}/haproxy.cfg"
MAP = f"{CONFIG_FOLDER}/routes.map"
CERTIFICATE_LIST = f"{CONFIG_FOLDER}/certificates.list"
HOLD_SCRIPT = f"{CONFIG_FOLDER}/hold.lua"
MASTER_SOCKET = f"{SOCKET_FOLDER}/master"
WORKER_SOCKET = f"{SOCKET_FOLDER}/worker"
COMMAND = ("haproxy", "-W", "-db", "-S", f"unix@{MASTER_SOCKET},mode,600", "-f", CONFIG)
COOKIE = "pyswarm_route"

_MIN_SPARE_BACKENDS = 50
_MAX_TRUSTED_HOPS = 3
_SMALL_BODY = 32_000
_THUMBPRINT = re.compile(r"[A-Za-z0-9_-]{1,128}")
_GATEWAY = re.compile(r"([a-z0-9][a-z0-9.-]*):[0-9]+")
_POOL = "pool-max-conn -1 pool-purge-delay 100ms"
"""Closes idle connections before the tasks do, as gunicorn does after 2 s: a request at that moment would fail.
Each purge closes only half of the surplus, so a connection can stay idle for eight times the delay.

Without both options, version 2.6 opens a connection for each request to a server from `add server`.
"""
_CHECKS = "check inter 30s fastinter 1s downinter 1s fall 3 rise 1 observe layer4 error-limit 1"
"""Failed connections count as failed checks, so regular checks can be rare."""
_PEER_CHECKS = "check inter 1s fall 3 rise 1"
_ERRORS = {
    400: "Bad request, or more than 30 kB or 250 lines of headers",
    401: "This site needs a user name and a password",
    403: "This address is not allowed",
    404: "No route for this host and path",
    408: "Request timeout",
    500: "Internal error of the router",
    502: "The service sent no response, an invalid one, or more than 30 kB or 250 lines of headers",
    503: "The service has no task that accepts connections",
    504: "The service did not respond in time",
}
_HAND_OVER_ADDRESS, _HELD_ADDRESS = "127.0.0.80", "127.0.0.81"
"""The destinations of the requests that an old worker passes on. That of a PROXY header would lead to another host.
The second one marks those that it has held, which have counted for their rate already."""

# Only failed connections are retried: `retry-on empty-response` copies each request, which costs a fifth of the speed.
# The default window of HTTP/2 allows an upload only 64 kB for each round trip.
# With zero-copy forwarding, HAProxy 3.0 can stall a client's connection after a task has ended during an upload.
# Without `chroot /`, the worker of 3.5 enters an empty root folder, where it finds no socket.
_PROCESS = f"""\
global
  presetenv SOCKETS {FOLDER}/{SOCKET_FOLDER}
  stats socket unix@{WORKER_SOCKET} mode 600 level admin
  stats timeout 24d
  mworker-max-reloads 10
  fd-hard-limit 200000
  max-spread-checks 1s
  tune.bufsize 32768
  tune.http.maxhdr 256
  tune.h2.initial-window-size 524288
.if version_atleast(2.9) && version_before(3.2)
  tune.disable-zero-copy-forwarding
.endif
.if version_atleast(3.4)
  chroot /
.endif
  ssl-load-extra-files none
  ssl-default-bind-options ssl-min-ver TLSv1.2
  ssl-default-bind-ciphers ECDHE+AESGCM:ECDHE+CHACHA20
"""
# A response can fill its buffer up to this reserve, which is otherwise 1 kB.
_ROOM_FOR_HEADERS = """\
  tune.bufsize 36864
  tune.maxrewrite 5120
"""
# Without `timeout check`, each check of a task that is gone would wait for the whole interval between checks.
_DEFAULTS = """\
  mode http
  balance roundrobin
  timeout connect 2s
  timeout check 2s
  timeout http-request 30s
  timeout http-keep-alive 65s
  timeout client 1h
  timeout server 1h
  timeout client-fin 30s
  option abortonclose
  option allbackups
  option idle-close-on-response
  option redispatch 1
  retries 5
  option srvtcpka
  srvtcpka-idle 5s
  srvtcpka-intvl 2s
  srvtcpka-cnt 3
"""

# If a task closes without a response, HAProxy may do the same to the client, which then repeats the request: 2.6 unless
# it is the first request of an HTTP/1 connection, later versions if the task's connection was reused. So a request that
# must not be repeated gets a new connection to the task, in one of the following two ways.
_REPEATABLE = """\
  acl may_repeat var(txn.backend,/all) -m end /all
  acl may_repeat req.fhdr(content-type) -m reg ^application/grpc([+;]|$)
  acl is_safe method GET HEAD OPTIONS
  acl may_repeat_safe var(txn.backend) -m end /safe
  acl cannot_close var(txn.backend) -m sub /h2c/
  acl cannot_close req.fhdr(upgrade) -m found
"""

# From 3.0 on, connections with an explicit TOS have a pool of their own. It stays empty, because each of them is closed
# after its response. The TOS 0 is the default, so no packet changes.
_NEW_CONNECTION = f"""\
.if version_atleast(3.0)
{_REPEATABLE}\
  http-request allow if is_safe may_repeat_safe || may_repeat || cannot_close
  http-request set-bc-tos 0
  http-request add-header Connection close
.endif
"""

# Before 3.0, and where `Connection: close` does not work, the request passes the frontend a second time. It is then the
# first request of a new connection, and those reuse no connection to a task.
_TO_FRONTEND = """\
  no option redispatch
  http-request set-log-level silent
  http-request unset-var(txn.attributes)
  use-server %[so_name] if TRUE
  server http "unix@$SOCKETS/http" send-proxy-v2
  server https "unix@$SOCKETS/https" send-proxy-v2
"""

# HAProxy's compression holds back the last bytes of a stream, and no rule can turn it off for one response. So these
# requests pass the frontend twice. The second pass hides the type of a response that must stay as it is.
_HIDDEN = "uncompressed/"
_MIN_COMPRESSED = 1_000
_RESTORE_TYPE = f"  http-after-response replace-header Content-Type ^{_HIDDEN}(.*) \\1\n"
_GZIP = """\
  compression algo gzip
  compression type text/html text/css text/plain text/javascript text/xml text/csv text/markdown image/svg+xml \
application/json application/javascript application/x-javascript application/xml application/wasm application/ld+json \
application/manifest+json application/xhtml+xml application/rss+xml application/atom+xml application/vnd.api+json
"""

# HAProxy can repeat a request after a 404 only on another server of the same backend. So while a route has a fallback,
# a request for an asset passes the frontend again, and after a 404 once more, through a listener that selects the
# fallback. If that responds with an error, a page or data, the path is no asset, and the client gets 404 after all.
_ASSETS = """\
  balance first
  retries 1
  retry-on 404
  option http-server-close
  http-request set-log-level silent
  http-request unset-var(txn.attributes)
  acl from_fallback srv_id 2
  acl is_document res.hdr(content-type) -m reg -i html|json
  http-response allow if !from_fallback || {{ status 404 }} || {{ status 200 206 304 }} !is_document
  http-response return status 404 content-type text/plain string "Not found.\\n"
  server active "unix@$SOCKETS/{scheme}" id 1 send-proxy-v2
  server fallback "unix@$SOCKETS/{scheme}-fallback" id 2 send-proxy-v2
"""

# The listeners' names are the URL schemes. `tcp-ut` exempts clients from the container's low tcp_retries2.
# 2.6 also closes without a response if it cannot send a body, so a small one is sent together with the headers. The
# wait precedes all decisions, because the worker may begin to stop during it.
_TLS = f"ssl crt-list {CERTIFICATE_LIST} strict-sni alpn h2,http/1.1"
_LISTENERS = f"""\
backend current-worker
  no option redispatch
  http-request set-log-level silent
  http-request set-dst ipv4({_HAND_OVER_ADDRESS})
  http-request set-dst ipv4({_HELD_ADDRESS}) if {{ var(req.hold) -m found }}
  use-server %[so_name]%[fc_http_major] if TRUE
  default-server send-proxy-v2
  server http1 "$HTTP_PROXIED"
  server http2 "$HTTP_PROXIED" proto h2
  server https1 "$HTTPS_PROXIED" ssl verify none sni ssl_fc_sni
  server https2 "$HTTPS_PROXIED" ssl verify none sni ssl_fc_sni alpn h2
frontend routes
  bind "$HTTP" name http tcp-ut 5m
  bind "$HTTPS" name https tcp-ut 5m {_TLS}
  bind unix@{SOCKET_FOLDER}/http name http id 101 mode 600 accept-proxy
  bind unix@{SOCKET_FOLDER}/https name https id 102 mode 600 accept-proxy
  bind unix@{SOCKET_FOLDER}/http-fallback name http id 103 mode 600 accept-proxy
  bind unix@{SOCKET_FOLDER}/https-fallback name https id 104 mode 600 accept-proxy
"""
_FIRST_RULES = f"""\
  acl replaced var(proc.replaced) -m found
  acl needs_tls var(req.unchecked),field(2,|) -m len gt 0
  acl has_allow_list var(req.unchecked),field(3,|) -m len gt 0
  acl is_sticky var(req.route),field(4,|) -m len gt 0
  acl has_paths var(req.unchecked),field(5,|) -m len gt 0
  acl redirects var(req.unchecked),field(6,|) -m len gt 0
  acl has_password var(req.unchecked),field(7,|) -m len gt 0
  acl has_fallback var(req.route),field(8,|) -m len gt 0
  acl strips var(req.route),field(10,|) -m len gt 0
  acl fallback_strips var(req.route),field(11,|) -m len gt 0
  acl compresses var(txn.route),field(12,|) -m len gt 0
  acl has_options var(txn.route) -m found
  acl is_secure var(txn.scheme) -m str https
  acl is_second_pass so_id 101:104
  acl is_fallback_pass so_id 103 104
  acl was_held dst {_HELD_ADDRESS}
  http-request wait-for-body time 1h if {{ req.hdr_val(content-length) 1:{_SMALL_BODY} }}
  http-request allow if {{ stopping }} replaced !is_second_pass
  http-request set-var(txn.scheme) so_name
"""

_FOR_RELAYS = f"""\
  bind "$HTTP_PROXIED" name http tcp-ut 5m accept-proxy
  bind "$HTTPS_PROXIED" name https tcp-ut 5m {_TLS} accept-proxy
"""

# Through a relay, a load balancer's PROXY header follows that of the relay, but a listener reads only one. So this
# proxy reads the first, and repeats it only for other clients. It needs no change in the relays of any version.
_RELAYED = f"""\
  mode tcp
  timeout connect 2s
  timeout client 1h
  timeout server 1h
  timeout client-fin 30s
  bind "$HTTP_PROXIED" name http tcp-ut 5m accept-proxy
  bind "$HTTPS_PROXIED" name https tcp-ut 5m accept-proxy
  acl is_drained fc_pp_authority -m str {DRAINED}
  use-server drained-balancer if is_drained is_balancer
  use-server drained if is_drained
  use-server %[so_name]-balancer if is_balancer !{{ dst {_HAND_OVER_ADDRESS} {_HELD_ADDRESS} }}
  use-server %[so_name] if TRUE
"""
# The mask turns `::ffff:203.0.113.7`, from a balancer with one socket for both IP versions, into an IPv4 address.
_FOR_BALANCERS = f"""\
  bind unix@{SOCKET_FOLDER}/relayed-http name http mode 600 accept-proxy
  bind unix@{SOCKET_FOLDER}/relayed-https name https mode 600 {_TLS} accept-proxy
  bind unix@{SOCKET_FOLDER}/relayed-drained name http id 105 mode 600 accept-proxy
  acl is_drained so_id 105
  tcp-request connection expect-proxy layer4 if is_balancer
  tcp-request session set-src src,ipmask(32,128)
"""

# Most requests take this fast path, and skip all further rules.
_HOSTS = f"""\
  http-request add-header X-Forwarded-Proto %[var(txn.scheme)]
  http-request set-var(txn.backend) req.fhdr(host),field(1,:),concat(:,txn.scheme,:),map_beg({MAP})
  http-request allow if {{ var(txn.backend) -m found }} !{{ path_beg {CHALLENGE_PATH}/ {HEALTH_PATH} }}
  http-request set-var(req.client,ifnotexists) src
  http-request set-var(req.path) path
  http-request set-var(req.host) req.fhdr(host),field(1,:),lower,rtrim(.)
  http-request set-var(req.site) var(req.host),concat(::),map_beg({MAP})
  http-request set-var(req.site) var(req.host),regsub('"^[a-z0-9_-]+"',*),concat(::),map_beg({MAP}) \
unless {{ var(req.site) -m found }}
"""

# Each check needs a new connection, because an open one would not show that its node has been drained.
_HEALTH_RESPONSE = "content-type text/plain hdr Cache-Control no-store hdr Connection close string"
_HEALTH = f"""\
  acl is_health path {HEALTH_PATH} {LOCAL_HEALTH_PATH}
  acl needs_peers path {HEALTH_PATH}
  acl is_plain so_name http
  acl is_drained fc_pp_authority -m str {DRAINED}
  acl is_cut_off str({PEERS}),map_beg({MAP}),nbsrv eq 0
  http-request set-log-level silent if is_health is_plain
  http-request return status 503 {_HEALTH_RESPONSE} "This node is drained.\\n" if is_health is_plain is_drained
  http-request return status 503 {_HEALTH_RESPONSE} "This node reaches no other.\\n" if needs_peers is_plain is_cut_off
  http-request return status 200 {_HEALTH_RESPONSE} "OK\\n" if is_health is_plain
"""

# `req.unchecked` has the route's entry until the request has passed its checks. They are in the frontend twice, because
# the route can change while a request is held. Without the variable, the second ones cost almost nothing.
_FIND_ROUTE = f"""\
  http-request set-var(req.route) var(req.site),concat(,req.path,/),map_beg({MAP})
  http-request set-var(req.unchecked) var(req.route)
"""
_CHECKED = "  http-request unset-var(req.unchecked)\n"

# A server may decode a path, ignore case, merge slashes, drop `;parameters` and resolve dots. So a request is refused
# if it could mean another route there than here.
# `txn.route` exists only for a route with a field from `fallback` on, so that the others can skip the rules for these.
_NORMAL_PATH = r"""regsub('";[^/]*"',,g),url_dec,regsub('"[;?#][^/]*"',,g),concat(/),regsub('"[/\\x5c]+"',/,g),lower"""
_ROUTING = rf"""  http-request deny deny_status 404 unless {{ var(req.route) -m found }}
  http-request set-var(txn.route) var(req.route) unless {{ var(req.route) -m end ||||||||| }}
  acl ambiguous var(req.path) -m reg -i '%00|;[^/]*(%2f|%5c|\x5c)'
  acl ambiguous var(req.normal) -m sub /../ /./
  acl ambiguous var(req.site),concat(normal,req.normal),map_beg({MAP}),strcmp(req.expected),bool -m bool
  http-request set-var(req.normal) var(req.path),{_NORMAL_PATH} if has_paths
  http-request set-var(req.expected) var(req.route),field(5,|) if has_paths
  http-request deny deny_status 400 if has_paths !{{ var(req.normal) -m found }} || has_paths ambiguous
  http-request set-var-fmt(req.allowed) \
%[var(req.route),field(3,|)]_%[var(req.client),hex,length]_%[var(req.client),hex] if has_allow_list
  http-request deny if has_allow_list !{{ var(req.allowed),map_beg({MAP}) -m found }}
""".replace("\\\n", "")

_MAINTENANCE_PAGE = (
    "<!doctype html><html lang=en><meta name=viewport content='width=device-width'><title>Maintenance</title>"
    "<body style='font-family: sans-serif; margin: 20vh 1em; text-align: center'>"
    "<h1>This site is down for maintenance</h1><p>Please try again later.</p></body></html>"
)
_MAINTENANCE = f"""\
  acl in_maintenance var(txn.route),field(9,|) -m len gt 0
  http-request set-var-fmt(req.exempt) \
%[var(req.route),field(9,|)]_%[var(req.client),hex,length]_%[var(req.client),hex] if in_maintenance
  http-request set-var(req.page) var(req.route),field(14,|),concat(.html) \
if in_maintenance !{{ var(req.exempt),map_beg({MAP}) -m found }}
"""
_PAGE_RESPONSE = "status 503 hdr Cache-Control no-store hdr Retry-After 60"
_DEFAULT_MAINTENANCE = f"""\
  http-request return {_PAGE_RESPONSE} \
content-type text/html string "{_MAINTENANCE_PAGE}\\n" if {{ var(req.page) -m found }}
"""

# A hash blocks its thread for milliseconds, so a table has the digests of accepted headers with their user lists.
# The table ends with its worker, and so with any change of users. Like `http_auth`, the rule reads the first header.
_LOGINS = """\
backend logins
  stick-table type binary len 32 size 20k expire 10m
"""
_KNOWN_LOGIN = """\
  http-request set-var(req.users) var(req.route),field(7,|) if has_password
  http-request set-var(req.login) req.fhdr(authorization,1),concat(:,req.users),sha2(256) if has_password
  http-request set-var(req.accepted) bool(1) if has_password { var(req.login),in_table(logins) -m bool }
  acl is_accepted var(req.accepted) -m found
"""
_NEW_LOGIN = """\
  http-request auth realm Restricted if has_password !is_accepted
  http-request track-sc0 var(req.login) table logins if { var(req.guesser) -m found }
"""

# Images count only in the folders of bundlers, because elsewhere they may be uploads that the new version hides.
_ASSET_PATHS = (
    r"^[^;]*\.(js|mjs|css|wasm|woff|woff2|ttf|otf)$",
    r"^[^;]*/(assets|static|build|dist|packs|_astro|_nuxt|_app)/[^;%]*\.(svg|png|jpg|jpeg|gif|webp|avif|ico)$",
)

# A stopping worker no longer accepts a second pass, and gRPC would lose its trailers there.
_FORWARDING = f"""\
  http-request set-var(txn.backend) var(req.route),field(1,|)
  http-request set-var-fmt(txn.attributes) "Path=%[var(req.route),field(4,|)]; HttpOnly" if is_sticky !is_fallback_pass
  http-request set-var(txn.attributes) var(txn.attributes),concat('"; Secure"') if is_secure
  http-request set-var(txn.server) \
req.fhdr(cookie),regsub('"^(.*?; *)??{COOKIE}="',),field(1,;) if is_sticky
  http-response add-header Set-Cookie "{COOKIE}=%[srv_name]; %[var(txn.attributes)]" \
if {{ var(txn.attributes) -m found }} !{{ srv_name,strcmp(txn.server) eq 0 }}
{_REPEATABLE}\
  http-request allow unless has_options
  acl accepts_gzip req.hdr(accept-encoding) -m beg gzip
  acl gzips var(req.suffix) -m found
  http-request set-var(req.suffix) str(-gzip) if compresses accepts_gzip !cannot_close !is_second_pass !{{ stopping }}
  http-request set-var(txn.backend) str(reused-gzip/http1/all) if gzips is_safe may_repeat_safe || gzips may_repeat
  http-request set-var(txn.backend) str(second-pass-gzip/http1/all) if gzips !may_repeat
  acl is_asset path -m reg '{_ASSET_PATHS[0]}' '{_ASSET_PATHS[1]}'
  http-request set-var-fmt(txn.backend) assets-%[so_name]%[var(req.suffix)]/http1/all \
if has_fallback METH_GET is_asset !is_second_pass !{{ stopping }}
  http-request set-var(txn.backend) var(req.route),field(8,|) if is_fallback_pass has_fallback
  http-request set-var(req.prefix) var(req.route),field(10,|) if strips !is_fallback_pass || strips !has_fallback
  http-request set-var(req.prefix) var(req.route),field(11,|) if is_fallback_pass fallback_strips
  http-request set-header X-Forwarded-Prefix %[var(req.prefix)] if {{ var(req.prefix) -m found }}
  use_backend %[var(txn.backend),field(1,/)] if is_safe may_repeat_safe
.if version_atleast(3.0)
  use_backend second-pass if cannot_close !is_second_pass !may_repeat !{{ stopping }}
.else
  use_backend second-pass unless is_second_pass || may_repeat || {{ stopping }}
.endif
  use_backend %[var(txn.backend,current-worker),field(1,/)]
"""

# This follows all passes and the sampling, which need the client's path. No converter of 2.6 takes a variable length.
_STRIP = r"""  http-request set-path %[var(req.prefix),concat(|,req.path),regsub('"^([^|]*)[|]\1/?"',/)] \
if { var(req.prefix) -m found }
""".replace("\\\n", "")

_RESPONSES = f"""\
  http-after-response allow unless has_options
  http-after-response replace-header Content-Type (.+) {_HIDDEN}\\1 \
if is_second_pass compresses !{{ res.hdr_val(content-length) ge {_MIN_COMPRESSED} }}
  http-after-response allow if is_second_pass
"""

# The query is left out, because it may have secrets.
_ACCESS_LOG = """\
  log stdout len 4096 format raw local0
  option dontlognull
  http-request set-var(txn.host) req.fhdr(host)
  http-request set-var(txn.client) src
  http-request set-var(txn.client) var(req.client)
  log-format "%tr %[var(txn.client)] %HM %{+Q,+E}[var(txn.host)] %{+Q,+E}HPO %ST %B %Ta %s %ts"
"""


def environment(address: str, http: int, https: int, http_proxied: int, https_proxied: int) -> dict[str, str]:
    """Return HAProxy's variables with the addresses of its listeners. The proxied ones expect the PROXY protocol."""
    ports = {"HTTP": http, "HTTPS": https, "HTTP_PROXIED": http_proxied, "HTTPS_PROXIED": https_proxied}
    return {name: f"{address}:{port}" for name, port in ports.items()}


def capacity_for(layout: Layout) -> int:
    """Return the number of backends in the layout's configuration, including the spare ones."""
    return len(layout.backends) + max(_MIN_SPARE_BACKENDS, len(layout.backends) // 4)


def files_of(layout: Layout) -> dict[str, str]:
    """Return the configuration, the map, the script and the pages by their paths."""
    backends = [
        [f"backend route{number}", "  use-server %[var(txn.server)] if { var(txn.server) -m found }"]
        for number in range(capacity_for(layout))
    ]
    for number, page in layout.backend_pages.items():
        if page:
            backends[number].append(f"  http-error {_page_response(page)}")
    for (number, name), server in layout.servers.items():
        backends[number].append(f"  server {name} {server_options(server)}")
    errors = (
        f'  http-error status {code} content-type text/plain string "{text}.\\n"' for code, text in _ERRORS.items()
    )
    defaults = _DEFAULTS + _lines(errors)
    balancers = _lines(f"  acl is_balancer src {item}" for item in networks_of(layout.settings.proxy_protocol_from))
    checks = _checks(layout)
    parts = (
        _PROCESS,
        rate_limits.LOCAL_PEER,
        _ROOM_FOR_HEADERS if layout.header_names else "",
        holding.global_settings(HOLD_SCRIPT),
        _relayed(balancers) if balancers else "",
        f"defaults\n{defaults}",
        *_passing_backends(),
        _LOGINS,
        rate_limits.TABLES,
        sampling.TABLES,
        _lines(_user_lists(layout)),
        _LISTENERS,
        balancers + _FOR_BALANCERS if balancers else _FOR_RELAYS,
        _FIRST_RULES,
        _lines(_header_rules(layout.settings)),
        _ACCESS_LOG * layout.settings.access_log,
        _HOSTS,
        _HEALTH,
        _lines(_challenge_rules(layout.settings)),
        _lines(_gateway_rules(layout.settings)),
        _FIND_ROUTE,
        checks,
        rate_limits.route_rules(),
        _CHECKED,
        holding.rules(),
        checks,
        streams.RULES,
        _FORWARDING,
        _RESPONSES,
        *map(_response_header_rules, sorted(layout.header_names)),
        f"defaults route-backends\n{defaults}",
        sampling.RULES,
        _STRIP,
        _NEW_CONNECTION,
        *map(_lines, backends),
    )
    pages = {f"{CONFIG_FOLDER}/{name}.html": text for name, text in layout.pages.items()}
    return pages | {CONFIG: "".join(parts), MAP: _lines(map_lines(layout.entries)), HOLD_SCRIPT: holding.script(MAP)}


def _checks(layout: Layout) -> str:
    """Return the rules that refuse or redirect a request of a route, except for its rate."""
    parts = (
        _ROUTING,
        _lines(_redirect_rules(layout.settings)),
        _MAINTENANCE,
        _lines(map(_maintenance_rule, layout.pages)),
        _DEFAULT_MAINTENANCE,
        _KNOWN_LOGIN,  # after the redirects, so that no browser sends a password without TLS
        rate_limits.BEFORE_HASH,
        _lines(map(_login_rule, layout.user_lists)),
        rate_limits.AFTER_HASH,
        _NEW_LOGIN,
    )
    return "".join(parts)


def _lines(lines: Iterable[str]) -> str:
    return "".join(f"{line}\n" for line in lines)


def map_lines(entries: Mapping[str, str]) -> Iterator[str]:
    return (f"{key} {value}" for key, value in entries.items())


def server_options(server: Server) -> str:
    if server.protocol == PEERS:
        return f"{server.address} {_PEER_CHECKS}"
    # With `port`, a check only connects. Its handshake would lack the host name, which some servers require.
    tls = f" ssl verify none sni req.fhdr(host),field(1,:) port {server.address.partition(':')[2]}"
    protocol = {H2C: " proto h2", HTTPS: tls}.get(server.protocol, "")
    backup = " backup" if server.is_backup else ""
    return f"{server.address} weight {server.weight} {_POOL} {_CHECKS}{protocol}{backup}"


def _passing_backends() -> Iterator[str]:
    """Yield the backends that lead to the frontend again."""
    bodies = {f"assets-{scheme}": _ASSETS.format(scheme=scheme) for scheme in ("http", "https")}
    bodies["second-pass"] = f"  option http-server-close\n{_TO_FRONTEND}"
    for name, body in bodies.items():
        yield f"backend {name}\n{body}{_RESTORE_TYPE}"
        yield f"backend {name}-gzip\n{_GZIP}{body}{_RESTORE_TYPE}"
    yield f"backend reused-gzip\n  default-server {_POOL}\n{_GZIP}{_TO_FRONTEND}{_RESTORE_TYPE}"


def _relayed(balancers: str) -> str:
    """Return the proxy for the connections of relays. `balancers` has the lines of the ACL."""
    servers = []
    for name in ("http", "https", "drained"):
        address = f'"unix@$SOCKETS/relayed-{name}"'
        servers += [f"  server {name} {address} send-proxy-v2", f"  server {name}-balancer {address}"]
    return f"listen relayed\n{balancers}{_RELAYED}{_lines(servers)}"


def _page_response(name: str) -> str:
    return f"{_PAGE_RESPONSE} content-type 'text/html; charset=utf-8' file {CONFIG_FOLDER}/{name}.html"


def _maintenance_rule(name: str) -> str:
    return f"  http-request return {_page_response(name)} if {{ var(req.page) -m str {name}.html }}"


def _response_header_rules(name: str) -> str:
    """Return the rules that replace or remove a header. No error gets a lifetime that is meant for the content."""
    value = f"var(txn.route),field(13,|),concat(:{name}:),map_beg({MAP})"
    condition = "if { status lt 400 }" if name in ("cache-control", "expires") else "if"
    return (
        f"  http-after-response del-header {name} {condition} {{ {value} -m found }}\n"
        f"  http-after-response add-header {name} %[{value},b64dec] {condition} {{ {value} -m len gt 1 }}\n"
    )


def _user_lists(layout: Layout) -> Iterator[str]:
    for name, users in layout.user_lists.items():
        yield f"userlist {name}"
        yield from (f"  user {user} password '{hashed}'" for user, hashed in users.items())


def _login_rule(name: str) -> str:
    """Return the rule that checks a hash. Its time can grow with the password's length, so the header has a limit."""
    is_due = (
        f"has_password !is_accepted {{ var(req.users) -m str {name} }} {{ req.fhdr(authorization,1) -m len le 400 }}"
    )
    return f"  http-request set-var(req.accepted) bool(1) if {is_due} {{ http_auth({name}) }}"


def _challenge_rules(settings: RouterSettings) -> Iterator[str]:
    if _THUMBPRINT.fullmatch(settings.acme_thumbprint):
        yield (
            "  http-request return status 200 content-type text/plain"
            f" lf-string %[path,field(4,/)].{settings.acme_thumbprint}"
            f" if {{ path_beg {CHALLENGE_PATH}/ }} {{ path_reg '^{CHALLENGE_PATH}/[A-Za-z0-9_-]+$' }}"
            f" !{{ var(req.site),concat(no-acme),map_beg({MAP}) -m found }}"
        )


def _gateway_rules(settings: RouterSettings) -> Iterator[str]:
    if found := _GATEWAY.fullmatch(settings.gateway):
        yield f"  http-request redirect location https://{found[0]}/ if {{ var(req.host) -m str {found[1]} }}"


def _header_rules(settings: RouterSettings) -> Iterator[str]:
    """Yield the rules that take the client and the scheme from trusted proxies, and drop the claims of others."""
    # CGI, PHP and WSGI give these the same variable as X-Real-IP.
    yield from (f"  http-request del-header {name}" for name in ("x_real_ip", "x_real-ip", "x-real_ip"))
    forged = "  http-request del-header forwarded -m sub"
    host = "  http-request add-header X-Forwarded-Host %[req.fhdr(host)]"
    if not (networks := networks_of(settings.trusted_proxies)):
        yield from (forged, host, "  option forwardfor", "  http-request set-header X-Real-IP %[src]")
        return
    senders = ["src", *(f"req.hdr_ip(x-forwarded-for,-{hop})" for hop in range(1, _MAX_TRUSTED_HOPS + 1))]
    yield "  http-request set-var(req.client) src"
    for hop in range(_MAX_TRUSTED_HOPS):
        yield from (f"  acl hop{hop} {senders[hop]} {network}" for network in networks)
        trusted = " ".join(f"hop{earlier}" for earlier in range(hop + 1))
        yield f"  http-request set-var(req.client) {senders[hop + 1]} if {trusted}"
    scheme = "req.hdr(x-forwarded-proto,-1),lower"
    yield f"  http-request set-var(txn.scheme) {scheme} if hop0 {{ {scheme} -m str http https }}"
    yield f"{forged} unless hop0"
    yield f"{host} unless {{ req.fhdr(x-forwarded-host) -m found }}"
    yield "  http-request del-header x-forwarded-proto"
    yield "  http-request set-header X-Forwarded-For %[var(req.client)]"
    yield "  http-request set-header X-Real-IP %[var(req.client)]"


def _redirect_rules(settings: RouterSettings) -> Iterator[str]:
    port = "" if settings.https_port == 443 else f":{settings.https_port:d}"
    other_host, same_port = "%[var(req.route),field(6,|)]", """%[req.fhdr(host),regsub('"^[^:]*"',)]"""
    redirect = "  http-request redirect code 308 location"
    yield f"{redirect} https://{other_host}{port}%[pathq] if redirects needs_tls !is_secure"
    yield f"{redirect} %[var(txn.scheme)]://{other_host}{same_port}%[pathq] if redirects"
    yield f"{redirect} https://%[var(req.host)]{port}%[pathq] if !is_secure needs_tls"
